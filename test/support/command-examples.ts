/**
 * A transcript for each command, with notes that its flags do not cover. `npm run generate` writes
 * docs/reference/commands.md from both. `about` is Markdown with links relative to that page.
 */
interface Example {
  about?: string;
  /** A terminal transcript: each call starts with `$ ` and is followed by its output. */
  text: string;
}

export const COMMAND_EXAMPLES: Record<string, Example> = {
  up: {
    about:
      'Without `--detach` it runs until Ctrl-C. `--host` makes this machine the first of [several](../operations.md#several-machines); from then on, `up` starts that node.',
    text: `
$ kontiki up --detach
  ✔ preflight   node 26.15.1 · disk sync p99 0.4 ms
  ✔ 3 nodes     n1 n2 n3 (pids 20062 20908 20911) · leader n1, term 2   2.1 s
  ✔ api         https://127.0.0.1:6443 (any node) · :6444 n1 :6445 n2 :6446 n3
  ✔ runtime     docker 20.10.24+dfsg1
    kubeconfig  export KUBECONFIG=/home/you/kontiki/.kontiki/kubeconfig
    …`,
  },
  down: {
    about:
      'A node that has not stopped after 20 s is killed; with `logLevel: debug` in its [settings](../settings.md) its log says how long each step took.',
    text: `
$ kontiki down
  stopped n1 n2 n3 of cluster kontiki in /home/you/kontiki/.kontiki`,
  },
  clusters: {
    about: 'The star marks the cluster of `KUBECONFIG`. See [several clusters](../local-cluster.md#several-clusters).',
    text: `
$ kontiki clusters
CURRENT   NAME      STATE     NODES   API                      DATA
          demo      stopped   1       https://127.0.0.1:6453   /home/you/kontiki/.kontiki-demo
*         kontiki   running   3       https://127.0.0.1:6443   /home/you/kontiki/.kontiki`,
  },
  delete: {
    about: 'Without a name, it takes the cluster of the working directory, and asks first on a terminal.',
    text: `
$ kontiki delete demo
  deleted cluster demo in /home/you/kontiki/.kontiki-demo, with its data`,
  },
  run: {
    about: 'See [clusters for tests](../test-clusters.md).',
    text: `
$ kontiki run --nodes 2 -- kubectl get nodes -o name
node/pretended-1
node/pretended-2`,
  },
  start: {
    about: 'The node catches up, and adopts the containers that still run.',
    text: `
$ kontiki start n3
n3 is ready (pid 30473)   2.3 s`,
  },
  stop: {
    about: 'For maintenance, when `kontiki status` says that the cluster survives a loss.',
    text: `
$ kontiki stop n3
n3 stopped; its containers keep running`,
  },
  status: {
    about:
      'Look here first when something is wrong, and before you stop a node ([what it says](../troubleshooting.md#read-the-status)).',
    text: `
$ kontiki status
leader n2, term 6
…`,
  },
  doctor: {
    about: 'See [all checks](checks.md#doctor).',
    text: `
$ kontiki doctor --quiet
b
  ! disk-sync   a synced write takes 61.0 ms, the slowest of 24 took 180.2 ms; the election timeout is 300 ms
                while this node leads, every write to the cluster waits for this disk; failover is slower
                → put the data directory on a faster disk (SSD), and see which program writes to this one ('iotop -o'); …

0 errors, 1 warning`,
  },
  check: {
    about:
      'Run it after an installation, an upgrade or a change of the network ([what it tests](../troubleshooting.md#test-the-cluster)).',
    text: `
$ kontiki check
NODE   pods   pod-to-pod   cluster-ip   node-port   dns   policy   ingress   logs   exec   claim/local-path   claim/replicated
n1     ✔      ✘            ✔            ✔           ✔     ✔        ✔         ✔      ✔      ✔                  ✔
n2     ✔      ✔            ✔            ✔           ✔     ✔        ✔         ✔      ✔      ✔                  -

✘ pod-to-pod failed on n1: the Pod on n2 (10.64.1.3): the connection timed out
- claim/replicated not measured on n2: replicated volumes need /dev/fuse: load the kernel module fuse

20 passed, 1 failed, 1 not measured   26.9 s`,
  },
  report: {
    about: 'It also works while the cluster is down ([what it holds](../troubleshooting.md#report-a-bug)).',
    text: `
$ kontiki report
kontiki-report-20261221T090000Z.tar.gz: 17 files, 21 KiB
…`,
  },
  member: {
    about:
      'The cluster [chooses its voters](../concepts.md#one-program-on-each-machine) by itself, so you mostly need this for a machine that will not return. `promote` waits up to 10 s until the member has caught up. A refusal says why, and changes nothing. For `--stolen`, see [a stolen server](../keys.md#a-stolen-server).',
    text: `
$ kontiki member list
NAME   ROLE     STATE   ZONE   ADDRESS          LAG   LAST CONTACT
n1     voter    alive          127.0.0.1:7444   0     130 ms
n3     voter    alive          127.0.0.1:7446   0     150 ms
n2     leader   alive          127.0.0.1:7445   0     0 ms
$ kontiki member demote n3
n3 is a standby until 'kontiki member promote n3'
$ kontiki member promote n3
n3 votes now
$ kontiki member remove n3 --force
n3 was removed; its node can rejoin as n3, and keep its volumes ('kontiki join --anew')
its credentials are withdrawn, and so are all copies of them: kubeconfig 5d1c09be`,
  },
  role: {
    about: 'See [the role of a machine](../operations.md#change-the-role-of-a-machine).',
    text: `
$ kontiki role agent
  …
  c is an agent now; its containers kept running
$ kontiki role server kontiki1.f43b2bc5d4c4….93ee7edf16ac…@192.0.2.1:6443
  …
  c is a server now; its containers kept running`,
  },
  'transfer-leader': {
    about: 'Without NAME, the most up-to-date voter takes over. A leader does this automatically on a clean shutdown.',
    text: `
$ kontiki transfer-leader
n1 leads now`,
  },
  'cluster-version': {
    about: 'See [downgrades](../upgrade.md#downgrade).',
    text: `
$ kontiki cluster-version
NAME   COMMAND VERSION   SUPPORTED
n1     3                 1 to 3
n2     3                 1 to 3`,
  },
  join: {
    about:
      'Use `kontiki join - < FILE` to hide the token from other users of the machine. `--anew` moves the old membership data to `before-join-TIME`, and moves it back if the join fails.',
    text: `
$ kontiki join kontiki1.f43b2bc5d4c4….93ee7edf16ac…@192.0.2.1:6443
  ✔ preflight   node 26.15.1 · disk sync p99 2.4 ms   0.2 s
  ✔ node        b serves the API at https://192.0.2.2:6443 (pid 15246), joined through 192.0.2.1:6443   4.1 s
  ✔ cluster     leader a; 2 voters, this node among them   4.1 s
    …`,
  },
  token: {
    about: "A token contains a hash of the cluster's CA, so a joining node reveals the secret to no other cluster.",
    text: `
$ kontiki token create --once --role agent > token
on the other machine: kontiki join TOKEN@192.0.2.1:6443 --agent
$ kontiki token list
ID         CREATED                EXPIRES                FOR                   ROLE
41e8c2d0   -                      never                  any number of nodes   server or agent
9b1d73aa   2026-12-21T09:00:00Z   2026-12-22T09:00:00Z   one node: b           agent
$ kontiki token withdraw 41e8c2d0
41e8c2d0 is withdrawn; existing members stay`,
  },
  federation: {
    about: 'See [federation](../federation.md).',
    text: `
$ kontiki federation init world --as amsterdam --region eu
amsterdam is the first cluster of the federation world
$ kontiki federation invite
federation1.df3c8eaf….484c8c54…@192.0.2.1:6443
$ kontiki federation join federation1.df3c8eaf….484c8c54…@192.0.2.1:6443 --as berlin
berlin belongs to the federation world
$ kontiki federation status
federation world: led by amsterdam; 1 more cluster may fail
…
$ kontiki federation place --region eu --zone b
berlin: region eu, zone b
$ kontiki federation accept --namespace pay
the namespace pay is shared with the federation world
$ kontiki federation accepts
ACCEPTED             NAMESPACE   FROM
ordinary workloads   pay         all
$ kontiki federation refuse --namespace pay
it is no longer accepted
$ kontiki federation remove berlin
berlin was removed from the federation
$ kontiki federation leave
amsterdam has left the federation world
$ kontiki federation witness federation1.df3c8eaf….93ee7edf…@192.0.2.1:6443 --data /var/lib/kontiki-witness
witness is a witness of the federation world; press Ctrl-C to stop it`,
  },
  'join-token': {
    about:
      "Any number of nodes may use it. It is made from the cluster's own key, so it stays the same until [that is replaced](keys.md#rotate-a-root). The command also allows it again after `token withdraw`.",
    text: `
$ kontiki join-token
kontiki1.f43b2bc5d4c4….ef333ce0f2fc…`,
  },
  kubeconfig: {
    about: 'Use it when [the server in your kubeconfig is down](../operations.md#kubectl-while-a-machine-is-off).',
    text: `
$ kontiki kubeconfig
apiVersion: v1
kind: Config
…`,
  },
  secrets: {
    about: 'See [encrypted Secrets](../keys.md#encrypted-secrets). Resources are named as for kubectl.',
    text: `
$ kontiki secrets status
all objects are up to date
…
$ kontiki secrets rotate
there is a new key, and all objects are being rewritten; 'kontiki secrets status' shows how far it is
$ kontiki secrets purge
each node removes its older logs and snapshots; watches may have to restart; …
$ kontiki secrets include widgets.example.com
example.com/widgets: objects are encrypted from now on; …
$ kontiki secrets exclude widgets.example.com
example.com/widgets: objects are stored unencrypted from now on; …
$ kontiki secrets off
all objects are being rewritten unencrypted; …
$ kontiki secrets on
Secrets are encrypted from now on, and existing ones are being rewritten; …
$ kontiki secrets remove secrets/default/db
secrets/default/db is deleted; create it again with the content that it should have
$ kontiki secrets key cluster.key
cluster.key decrypts every backup of this cluster; store it separately`,
  },
  access: {
    about: 'NAME is the user in the API and in its audit log. See [users and permissions](../access.md).',
    text: `
$ kontiki access create jane --namespace team --role edit > jane.kubeconfig
'kontiki access withdraw 97f0c1de' ends it
$ kontiki access list
ID         NAME               NODE      CREATED      EXPIRES      LAST USED    ACCESS
048211d9   kubernetes-admin   n1        2026-12-21   2036-12-18   2026-12-21   everything
97f0c1de   jane               -         2026-12-21   2027-12-21   -            edit in team
$ kontiki access withdraw jane
97f0c1de (jane) is revoked`,
  },
  certs: {
    about:
      'ROOT is a trust root, such as `client`, or `clusterKey`, which `--all` leaves out ([what replacing them means](keys.md#rotate-a-root)).',
    text: `
$ kontiki certs status
ROOT             FOR                         NAME                     EXPIRES      RENEWS       STATE
peer             links between nodes         kontiki-peer-ca          2036-12-18   2033-08-19   in use
…
clusterKey 47644c134ad16f64, made 2026-12-21, 0 days ago

NODE   FOR                   NAME             SIGNED BY            EXPIRES             RENEWS
n1     links between nodes   n1               kontiki-peer-ca      2027-01-20 11:31Z   2027-01-08 19:04Z
…
$ kontiki certs rotate client
client: kontiki-client-ca-2 signs now. The old root is trusted until 'kontiki certs rotate client --finish'; it is needed by
    kubeconfig 3a6c2553 (anna)
$ kontiki certs rotate clusterKey
clusterKey: replaced by 421cf5d69a3aeb21. Backups from now on need this key: 'kontiki secrets key FILE' writes it`,
  },
  snapshot: {
    about: 'See [snapshots of the objects](backups.md#snapshots-of-the-objects).',
    text: `
$ kontiki snapshot save backup
backup: 622455 bytes, 197 keys at revision 526 (index 383, term 4)
cluster c2b21d60-a4ce-4238-bfa1-842183a52a15 (voters n1, n3, n2), taken by n1 at 2026-12-21T06:03:29Z; verified
…
$ kontiki snapshot verify backup
backup: 622455 bytes, 197 keys at revision 526 (index 383, term 4)
…
$ kontiki snapshot rehearse backup
  ✔ all objects can be read and are valid: 213 objects
  …
PASS: the state loads in 0.2 s, and all Pods are ready 7.4 s after the start, plus the time for images
$ kontiki snapshot restore backup --to NEWDIR --name r1
NEWDIR: node r1 of a new cluster 26a959e7-7dbd-4a85-b752-c081e60c49b8, with the state of c2b21d60-a4ce-4238-bfa1-842183a52a15
start it with: kontiki up --data NEWDIR
…`,
  },
  notify: {
    about: 'See [notifications](../notifications.md).',
    text: `
$ kontiki notify add https://ntfy.sh/shop-8f3a1c
ntfy: ntfy.sh took a test message, and gets the lasting problems of the cluster
$ kontiki notify test
ntfy: ntfy.sh took the test
$ kontiki notify list
NAME   TYPE   TO        FOR           LOG LINES
ntfy   ntfy   ntfy.sh   the cluster   no
a problem is sent when it has lasted 120 s
$ kontiki notify name prod
…
messages call this cluster prod
…
$ kontiki notify delay 5m
…
a problem is sent when it has lasted 300 s
$ kontiki notify silence 2h
…
the cluster is silenced until 2026-12-22T12:15:31Z
$ kontiki notify remove ntfy
nobody is told about problems; 'kontiki notify add URL' adds a receiver`,
  },
  backup: {
    about:
      'See [scheduled backups](../backups.md#scheduled-backups). `schedule` and `now` wait until the backup is complete, including its volumes. See also [damage](backups.md#damage) and [exports](../restore.md#get-files-without-a-cluster).',
    text: `
$ kontiki backup schedule /mnt/backups --key cluster.key
a writes a backup to /mnt/backups at '0 3 * * *'
…
$ kontiki backup list
/mnt/backups
TAKEN                 OBJECTS   NAME
2026-12-22T03:00:05   0.7 MiB   kontiki-650a23bb-20261222T030005Z.backup
$ kontiki backup now
backup: the last good one is 1s old, /mnt/backups/kontiki-650a23bb-20261222T101531Z.backup (718027 bytes); the next at 2026-12-23T03:00:00Z
…
$ kontiki backup export shop/data --from /mnt/backups --key cluster.key --to data.img
shop/data, as it was at 2026-12-22T10:15:31Z (kontiki-650a23bb-20261222T101531Z.backup)
/home/ada/data.img: a disk image of 1024.0 MiB, with 212.4 MiB of data
$ kontiki backup verify
a has read 212 files, 827.3 MiB: none damaged or missing`,
  },
  restore: {
    about:
      'See [restore a namespace](../restore.md#restore-a-namespace), and for `--cluster` [all machines are lost](../repair.md#all-machines-are-lost). Without a terminal it changes nothing unless you give `--yes`. The exit code is 0 when everything is restored and all Pods are ready.',
    text: `
$ kontiki restore shop
shop, as it was at 2026-12-22T03:00:05Z (kontiki-650a23bb-20261222T030005Z.backup); replaces the current contents
…
apply these changes to the namespace shop? [y/N] y
  …
shop is restored, and its Pods are ready, after 14.2 s
…
$ kontiki restore --cluster --from /mnt/backups --key cluster.key --host 192.0.2.1
…
the cluster is restored: its objects and 2 volumes; all Pods are ready
…`,
  },
  recover: {
    about:
      'For [a lost quorum](../repair.md#a-lost-quorum). With `--json` the exit code is 0 only if there is a new cluster, which is in `recovered`.',
    text: `
$ kontiki recover .kontiki/n1
DIRECTORY     NODE   LAST TERM   LAST INDEX   KNOWN COMMITTED   REVISION
.kontiki/n1   n1     4           520          519               672        <- this one
…
to make n1 a new cluster of one, add --yes
nothing was changed`,
  },
  wal: {
    about: 'For [a damaged log](../repair.md#a-damaged-disk), or to see which writes reached a disk.',
    text: `
$ kontiki wal verify .kontiki/n3
SEGMENT                    BYTES      UP TO INDEX
segment-0000000000000001   16777216   418
…
intact: 343 batches, the last ends at offset 802304
$ kontiki wal dump .kontiki/n3 --limit 2
1  term 1  configuration  87 bytes
    voters n1
2  term 2  noop  0 bytes
416 more; continue with --from 3`,
  },
  actors: {
    about: 'See [lifecycles](lifecycles.md).',
    text: `
$ kontiki actors
n1  pod default/hello-7b9c8f69df-kml6x  running
      2026-12-21T06:02:24Z  container hello: starting → running  (started)
n2  Node n1  healthy  waits for its Lease to be renewed within 9 s
…`,
  },
  why: {
    text: `
$ kontiki why deploy/big
Deployment default/big: waiting for Pods
  …

PROBLEM Deployment default/big: 0/3 nodes are available: 3 Insufficient cpu.

Suggested fix: lower the Pod's cpu request of 500, or add a node that has that much free; 500 means whole cores, and 500m thousandths`,
  },
  changes: {
    about:
      'By default it shows what users changed. If the history is shorter than requested, it says where it starts. The dashboard page [Time](../dashboard.md#time) shows the same and can revert objects.',
    text: `
$ kontiki changes --since 3h
14:02:11  Deployment shop/web
            spec.replicas: 2 → 3
            spec.template.spec.containers[web].image: web:1.4 → web:1.5
13:57:40  Secret shop/db
            data.password has a new value
12:31:05  ConfigMap shop/old-notes is gone
14 other objects changed through controllers or only in status; show them with --all`,
  },
  'can-i': {
    about:
      'The exit code is 0 for yes, 1 for no. Resources are typed as for kubectl: `pods/log`, `deployments.apps`, or a path such as `/metrics`. `--as` needs the right to [impersonate](api-server.md#tokens-of-serviceaccounts).',
    text: `
$ kontiki can-i delete pods --as jane --why
no
  no role that "jane" has allows delete pods in default
  an existing role grants it, with other permissions:
  kubectl create rolebinding jane-delete-pods --clusterrole=edit --user=jane --namespace=default
  to grant exactly this permission:
  kubectl create role jane-delete-pods --verb=delete --resource=pods --namespace=default
  kubectl create rolebinding jane-delete-pods --role=jane-delete-pods --user=jane --namespace=default`,
  },
  ui: {
    about: 'See [dashboard](../dashboard.md).',
    text: `
$ kontiki ui
https://127.0.0.1:6443/ui/#login=eyJhbGciOi…
works once, within two minutes
the browser warns about the certificate until you import the CA of the cluster: see docs/dashboard.md`,
  },
  net: {
    about:
      'With a URL it names the [Ingress or route](../ingress.md) that matches, the ones that did not, redirects, logins, limits and the certificate. With a name of `clusterset.local` it follows the connection [into other clusters](../federation.md#services-across-clusters). The exit code is 1 if a rule or an [observed failure](../troubleshooting.md#a-site-is-down) stops it.',
    text: `
$ kontiki net why web-1 db:5432
  …
does not pass: NetworkPolicy default/closed has no rule for it (ingress of db-0)
$ kontiki net why https://shop.example/goods
  proxies accept it at 10.110.0.1:443
  Ingress default/shop, rule for shop.example and /goods decides
  skipped: Ingress default/shop, rule for shop.example and /, which is less specific
  limits of each client: 20 requests a second, and 5 times as many in a burst
  certificate: Secret default/shop-tls, for shop.example, valid until 2027-03-21T09:06:25Z
  Service default/api: Pod api-5fb7798d54-xz7zx 10.110.0.2:3000, Pod api-5fb7798d54-xdm9f 10.110.0.3:3000
passes: Ingress default/shop, rule for shop.example and /goods`,
  },
  image: {
    about:
      '`FILE` is a Docker or OCI archive, or `-` for the standard input. See [images without a registry](../runtimes.md#images-without-a-registry).',
    text: `
$ kontiki image load app.tar
sent 2.1 MB; waiting for the nodes
app:2: loaded
  n2: received it
$ kontiki image ls
IMAGE   ID             SIZE     NODES   LOADED FOR
app:2   fdd4faa4f788   2.0 MB   n1,n2   all namespaces
$ kontiki image push busybox
busybox: loaded
  n2: has it already
$ kontiki image rm app:2
app:2: removed
  n1: removed
  n2: removed`,
  },
  fault: {
    about: 'See [faults](../faults.md).',
    text: `
$ kontiki fault isolate app=db --from app=web --for 5s
isolate for 5 s: default/db-0
default/db-0: dropped 14 packets`,
  },
  'kill-leader': {
    text: `
$ kontiki kill-leader
killed n1 (pid 20062, leader of term 4) with SIGKILL
n2 leads term 6 after … s
'kontiki start n1' brings n1 back; until then, one more loss ends the quorum`,
  },
  server: {
    about: 'For a supervisor such as [systemd](../install.md#with-systemd).',
    text: `
$ kontiki server --data /var/lib/kontiki --name a --host 192.0.2.1
06:07:31.006 INFO  node: started node=a cluster=26a959e7-7dbd-4a85-b752-c081e60c49b8 version=0.10.0
…`,
  },
  agent: {
    about: '`server` does the same where the settings say `role: agent` ([agents](../operations.md#agents)).',
    text: `
$ kontiki agent --data /var/lib/kontiki --name w --host 192.0.2.4 --join-server https://192.0.2.1:6443 --join-token-file token
12:00:57.135 INFO  node: started node=w cluster=26a959e7-7dbd-4a85-b752-c081e60c49b8 version=0.10.0 role=agent
…`,
  },
  logs: {
    about: 'Restarts and Events are shown between the lines ([more](../metrics.md#logs-and-traces)).',
    text: `
$ kontiki logs --search timeout -l app=web --since 2h
2026-12-21T08:19:33.170Z  web-848bb978c6-xkkwg/main  order 39: upstream timeout
…`,
  },
  config: {
    about: 'Run it before you restart a node with new [settings](../settings.md).',
    text: `
$ kontiki config check .kontiki/n1.yaml
.kontiki/n1.yaml is valid`,
  },
  migrate: {
    about:
      "It needs no new cluster. See [moving an ingress controller's sites](../migrating.md#from-ingress-nginx-or-traefik).",
    text: `
$ kontiki migrate check --kubeconfig old.yaml --write move
…

3 sites: 0 exposed, 0 down, 0 unknown, 1 changed, 2 same
…`,
  },
  playground: {
    about: 'See [watch and break a cluster](../live-view.md#in-a-browser-tab).',
    text: `
$ kontiki playground
/home/jane/kontiki-playground.html
opening it in your browser; it needs no server or network`,
  },
  sim: {
    about: 'See [the simulator](../simulator.md).',
    text: `
$ kontiki sim --tier consensus --seeds 3
✔ seed 1 flaky, 5 voters: 324 writes acknowledged, 3 unknown, 4 leader changes, 12 configurations, 24 faults, …
…
3 of 3 seeds passed
…`,
  },
  lab: {
    about: 'See [the laboratory](../laboratory.md).',
    text: `
$ kontiki lab init
experiment.yaml and experiment-rules.ts are written; now: kontiki lab compare experiment.yaml --html report.html
$ kontiki lab run experiment.yaml
VARIANT          MEASURE      UNIT   MEAN   95 % INTERVAL   MEDIAN   P90   P99   MAX    COUNT   RUNS
electionMs=300   failoverMs   ms     501    435 to 567      499      512   978   1052   38      8
electionMs=150   failoverMs   ms     253    236 to 271      256      309   353   356    40      8
$ kontiki lab compare experiment.yaml
VARIANT          MEASURE      AGAINST electionMs=300   95 % INTERVAL   PAIRS
electionMs=150   failoverMs   -255 ms                  -342 to -168    8       less
$ kontiki lab trace experiment.yaml
        ms  n1                    n2                    n3                    what
    130.08  leader t2 3/3         follower t2 3/3       follower t2 3/3       ⚡ power n1
    489.31  down                  follower t2 3/3       follower t2 3/3       n2 → n3  would you vote? t3 log 3
    …
$ kontiki lab pack results.json
experiment.tar.gz has 2 files and 16 runs; elsewhere: kontiki lab verify experiment.tar.gz
$ kontiki lab verify experiment.tar.gz
✔ 16 of 16 runs are equal to the last event
$ kontiki lab try redis:7 /data -- redis-server --protected-mode no --appendonly yes
…
  cause: "lost writes after a cut"
$ kontiki lab replay findings/rollout-exhaustive-fewPods.json
✘ findings/rollout-exhaustive-fewPods.json: fewPods: there are 4 Pods
…
$ kontiki lab schema
{"$schema":"http://json-schema.org/draft-07/schema#", …
$ kontiki lab course
EXERCISE    WHAT
elections   a new leader sooner, and no needless elections
…
$ kontiki lab stop
no experiment runs in .kontiki-lab`,
  },
  upgrade: {
    about: 'With `--plan` the exit code is 1 if something must be fixed first ([upgrade](../upgrade.md#upgrade)).',
    text: `
$ kontiki upgrade --plan kontiki-linux-x64
to 0.10.0+1f0c2aa, in this order:

    NAME   ROLE     RELEASE
1   b      voter    0.9.0+8eae35f
2   c      voter    0.9.0+8eae35f
3   a      leader   0.9.0+8eae35f
…
$ kontiki upgrade kontiki-linux-x64
  …
  ✔ the cluster is healthy: continue with the next machine`,
  },
  uninstall: {
    about: 'See [uninstall](../install.md#uninstall). Without a terminal it changes nothing unless you give `--yes`.',
    text: `
$ kontiki uninstall --yes
this removes:
  …
  c has left its cluster
  Kontiki is uninstalled`,
  },
  completion: {
    about: 'The Debian package installs it for all three shells. Otherwise use `source <(kontiki completion bash)`.',
    text: `
$ kontiki completion bash
# Completion of kontiki for bash, made by 'kontiki completion bash'.
…
$ kontiki completion zsh
#compdef kontiki
…
$ kontiki completion fish
# Completion of kontiki for fish, made by 'kontiki completion fish'.
…`,
  },
  volume: {
    text: `
$ kontiki volume
CLAIM               SIZE     WRITTEN ON   REPLICAS                 IF A NODE IS LOST
default/data-db-0   64 MiB   n1           n3 (no answer), n1       the loss of n1 loses the data
$ kontiki volume add data-db-0
…
default/data-db-0   64 MiB   n1           n3, n1, n2 (behind)   any node may be lost
$ kontiki volume remove data-db-0 n3
…
default/data-db-0   64 MiB   n1           n1, n2   any node may be lost
$ kontiki volume move data-db-0 n2 n3
the replica on n3 is being filled
…
default/data-db-0   64 MiB   n1           n1, n3   any node may be lost
$ kontiki volume verify data-db-0
waiting for the comparison to begin
compared 12 of 23 MiB
default/data-db-0: the replicas on n1 and n3 are equal (23 MiB compared)
$ kontiki volume repair data-db-0
taking the VolumeSnapshot data-db-0-before-repair-20261103091502
running e2fsck
default/data-db-0: the file system has no errors
…
$ kontiki volume use data-db-0 n2
…
default/data-db-0   64 MiB   n1           n2, n1 (behind)   the loss of n2 loses the data
$ kontiki volume discard data-db-0 n1
…
default/data-db-0   64 MiB   n1           n2, n1   any node may be lost`,
  },
  version: {
    about: 'Include it in a bug report.',
    text: `
$ kontiki version
kontiki 0.10.0+1f0c2aa, serves Kubernetes v1.38.0+kontiki.0.10.0.1f0c2aa, command versions 1 to 3, node 26.15.1`,
  },
};
