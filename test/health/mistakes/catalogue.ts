/**
 * Everyday mistakes in deploying a web application, each a small change to cluster-config/examples/from-compose.yaml,
 * with what every health view must say about it. mistakes.long.test.ts makes them on real nodes.
 */

export interface Change {
  /** New values by `KIND/NAME PATH`; undefined removes the field. In a path, `~` stands for a dot within a key. */
  set?: Record<string, unknown>;
  add?: object[];
  /** The objects that are deleted until the repair, as `KIND/NAME`. */
  remove?: string[];
  /** The objects that are deleted and created again, so that no old Pod keeps serving, as at the first `kubectl apply`. */
  anew?: string[];
  /** Whether the nightly job is run after the change, and again after the repair. */
  runsJob?: true;
  /** Whether the repair deletes the Jobs. */
  deletesJobs?: true;
}

export interface Mistake extends Change {
  title: string;
  /** How long it takes until the mistake has an effect, if that is minutes. */
  delayMs?: number;
  /** What visitors ask for; by default `/`. */
  visit?: { path: string; uploadMib?: number };
  /** The object at fault. */
  object: string;
  cause: RegExp;
  remedy: RegExp;
  /** Set if it is only a warning. */
  isWarning?: true;
  /** Whether the site is affected. A broken rollout is not, because the old Pod keeps serving. */
  site: boolean;
}

/** The test replaces these words in all values: its own registry, and the Secrets with faulty certificates. */
export const REGISTRY = 'registry.example';
export const OTHER_HOSTS_CERTIFICATE = 'other-tls';
export const EXPIRED_CERTIFICATE = 'expired-tls';

const POD = 'Deployment/web spec.template.spec';
const WEB = `${POD}.containers.0`;
const DB = 'Deployment/db spec.template.spec.containers.0';
const REDIS = 'Deployment/redis spec.template.spec.containers.0';
const JOB = 'CronJob/nightly spec.jobTemplate.spec';
const BACKEND = 'Ingress/site spec.rules.0.http.paths.0.backend.service';
const annotation = (name: string): string => `Ingress/site metadata.annotations.nginx~ingress~kubernetes~io/${name}`;
const variable = (name: string, value: string) => ({ [`${WEB}.env.1`]: { name, value } });
const objectOf = (apiVersion: string, kind: string, name: string, spec: object) => ({
  apiVersion,
  kind,
  metadata: { name },
  spec,
});
const claim = (name: string, more: object, storage = '32Mi') =>
  objectOf('v1', 'PersistentVolumeClaim', name, {
    accessModes: ['ReadWriteOnce'],
    resources: { requests: { storage } },
    ...more,
  });
const policy = (spec: object) => objectOf('networking.k8s.io/v1', 'NetworkPolicy', 'closed', spec);
const usesClaim = (claimName: string) => ({ [`${POD}.volumes.0.persistentVolumeClaim.claimName`]: claimName });
const RESTART = { 'Deployment/web spec.template.metadata.annotations': { restarted: 'once' } };

type Row = Omit<Mistake, 'object' | 'site'> & Partial<Pick<Mistake, 'object' | 'site'>>;
const about = (object: string, site: boolean, rows: Row[]): Mistake[] => rows.map((row) => ({ object, site, ...row }));

const SERVICES = about('Service/web', true, [
  {
    title: 'targetPort is not the port of the program',
    set: { 'Service/web spec.ports.0.targetPort': 8080 },
    cause: /port 8080 refuses connections; the program listens at port 8000/,
    remedy: /`targetPort` to 8000/,
  },
  {
    title: 'targetPort names a port that no container has',
    set: { 'Service/web spec.ports.0.targetPort': 'web' },
    cause: /port named web/,
    remedy: /`targetPort`/,
  },
  {
    title: 'the program listens on 127.0.0.1, and has no probe',
    set: { ...variable('BIND', '127.0.0.1'), [`${WEB}.readinessProbe`]: undefined },
    cause: /only on 127\.0\.0\.1/,
    remedy: /0\.0\.0\.0/,
  },
  {
    title: "the Service's selector has a typing error",
    set: { 'Service/web spec.selector.app': 'wbe' },
    cause: /labels app=wbe; .*app=web/,
    remedy: /`spec.selector`/,
  },
  {
    title: "the Service's selector also matches the database",
    set: { 'Service/web spec.selector': { 'part-of': 'site' } },
    cause: /also selects Pod (db|redis)-/,
    remedy: /narrow its `spec.selector`/,
  },
  {
    title: 'the site is scaled to zero',
    set: { 'Deployment/web spec.replicas': 0 },
    cause: /Deployment web is scaled to 0/,
    remedy: /`replicas`/,
  },
  {
    title: 'a LoadBalancer Service has no load balancer',
    add: [
      objectOf('v1', 'Service', 'public', {
        type: 'LoadBalancer',
        selector: { app: 'web' },
        ports: [{ port: 80, targetPort: 8000 }],
      }),
    ],
    object: 'Service/public',
    site: false,
    isWarning: true,
    cause: /no load balancer/,
    remedy: /`network.loadBalancer`/,
  },
  {
    title: "the database's Service points to another port",
    set: { 'Service/db spec.ports.0.targetPort': 5433 },
    object: 'Service/db',
    cause: /port 5433 refuses connections; the program listens at port 5432/,
    remedy: /`targetPort` to 5432/,
  },
  {
    title: "the database's Service selects nothing",
    set: { 'Service/db spec.selector.app': 'postgres' },
    object: 'Service/db',
    cause: /labels app=postgres/,
    remedy: /`spec.selector`/,
  },
  {
    title: 'the database is scaled to zero',
    set: { 'Deployment/db spec.replicas': 0 },
    object: 'Service/db',
    cause: /Deployment db is scaled to 0/,
    remedy: /`replicas`/,
  },
  {
    title: "the database's Service has the protocol UDP",
    set: { 'Service/db spec.ports.0.protocol': 'UDP' },
    object: 'Service/db',
    cause: /its port 5432 is UDP/,
    remedy: /`protocol` of its port to TCP/,
  },
  {
    title: 'Redis is bound to 127.0.0.1',
    set: { [`${REDIS}.args`]: ['redis-server', '--bind', '127.0.0.1'] },
    object: 'Service/redis',
    cause: /port 6379 only on 127\.0\.0\.1/,
    remedy: /0\.0\.0\.0/,
  },
]);

const INGRESSES = about('Ingress/site', true, [
  {
    title: 'the Ingress has the class traefik',
    set: { 'Ingress/site spec.ingressClassName': 'traefik' },
    cause: /IngressClass traefik does not exist/,
    remedy: /`ingressClassName: kontiki`/,
  },
  {
    title: "the Ingress names the Pod's port",
    set: { [`${BACKEND}.port.number`]: 8000 },
    cause: /Service web has no port 8000; it has 80/,
    remedy: /Service's `port`/,
  },
  {
    title: 'the Ingress names a Service that does not exist',
    set: { [`${BACKEND}.name`]: 'site' },
    cause: /Service site does not exist/,
    remedy: /name of a Service/,
  },
  {
    title: 'the Secret of the certificate does not exist',
    set: { 'Ingress/site spec.tls.0.secretName': 'tls' },
    cause: /Secret tls does not exist/,
    remedy: /create secret tls/,
  },
  {
    title: 'the certificate is for another host',
    set: { 'Ingress/site spec.tls.0.secretName': OTHER_HOSTS_CERTIFICATE },
    cause: /for other\.example .* is not for /,
    remedy: /put a new one/,
  },
  {
    title: 'the certificate has expired',
    set: { 'Ingress/site spec.tls.0.secretName': EXPIRED_CERTIFICATE },
    cause: /expired on /,
    remedy: /put a new one/,
  },
  {
    title: 'tls.hosts has a typing error',
    set: { 'Ingress/site spec.tls.0.hosts.0': 'stie.example' },
    isWarning: true,
    cause: /`tls` is for stie\.example/,
    remedy: /same host/,
  },
  {
    title: 'a certificate is requested without an authority',
    set: { 'Ingress/site spec.tls.0.secretName': 'auto', 'Ingress/site metadata.annotations.kontiki/acme': 'true' },
    cause: /no certificate authority is named/,
    remedy: /`spec.certificates`/,
  },
  {
    title: 'a photo is larger than the default limit',
    set: { [annotation('proxy-body-size')]: undefined },
    visit: { path: '/upload', uploadMib: 3 },
    isWarning: true,
    cause: /got 413/,
    remedy: /proxy-body-size/,
  },
  {
    title: 'the upload limit is written as 50MB',
    set: { [annotation('proxy-body-size')]: '50MB' },
    cause: /proxy-body-size.*50MB/,
    remedy: /correct it/,
  },
  {
    title: 'the name of an annotation has a typing error',
    set: { [annotation('proxy-bodysize')]: '50m' },
    isWarning: true,
    cause: /proxy-bodysize/,
    remedy: /name of the annotation/,
  },
  {
    title: 'a report takes longer than the timeout',
    set: { [annotation('proxy-read-timeout')]: '1' },
    visit: { path: '/report' },
    isWarning: true,
    cause: /\/report, got 504/,
    remedy: /proxy-read-timeout/,
  },
  {
    title: 'the proxy speaks HTTPS to a plain program',
    set: { [annotation('backend-protocol')]: 'HTTPS' },
    cause: /got 502: the proxy uses TLS, but the handshake with the Pod fails/,
    remedy: /backend-protocol/,
  },
  {
    title: 'rewrite-target sends every request to a missing path',
    set: { [annotation('rewrite-target')]: '/app' },
    cause: /got 404 (instead of its usual page )?from Pod web-/,
    remedy: /rewrite-target/,
  },
  {
    title: 'the address list admits nobody',
    set: { [annotation('whitelist-source-range')]: '192.0.2.0/24' },
    isWarning: true,
    cause: /got 403: only 192\.0\.2\.0\/24 may pass/,
    remedy: /whitelist-source-range/,
  },
  {
    title: 'the rate limit is too low',
    set: { [annotation('limit-rpm')]: '1', [annotation('limit-burst-multiplier')]: '1' },
    isWarning: true,
    cause: /got 503: its client exceeded the rate limit/,
    remedy: /limit-rpm/,
  },
  {
    title: 'the Secret of the login does not exist',
    set: { [annotation('auth-type')]: 'basic', [annotation('auth-secret')]: 'logins' },
    cause: /logins/,
    remedy: /create what it refers to/,
  },
  {
    title: 'a second Ingress has the same host and path',
    add: [
      objectOf('networking.k8s.io/v1', 'Ingress', 'two', {
        ingressClassName: 'kontiki',
        rules: [
          {
            host: 'site.example',
            http: {
              paths: [{ path: '/', pathType: 'Prefix', backend: { service: { name: 'web', port: { number: 80 } } } }],
            },
          },
        ],
      }),
    ],
    object: 'Ingress/two',
    site: false,
    cause: /served by the older Ingress/,
    remedy: /delete one of the two/,
  },
]);

/** The program starts and passes its probe, and then fails its visitors. */
const SETTINGS = about('Deployment/web', true, [
  {
    title: "the database's host is localhost",
    set: variable('DB_HOST', 'localhost'),
    cause: /got 500 from Pod web-.*"localhost"/,
    remedy: /localhost is the Pod itself/,
  },
  {
    title: "the database's host has another name than its Service",
    set: variable('DB_HOST', 'postgres'),
    cause: /could not translate host name "postgres"/,
    remedy: /Services of this namespace: db, redis, web/,
  },
  {
    title: "the database's port is wrong",
    set: variable('DB_PORT', '3306'),
    cause: /port 3306 failed/,
    remedy: /Service db has port 5432/,
  },
  {
    title: 'the password ends with a line break',
    set: { [`${WEB}.env.0`]: { name: 'DB_PASSWORD', value: 'change-me\n' } },
    cause: /password authentication failed.*DB_PASSWORD ends with a line break/,
    remedy: /remove the line break/,
  },
  {
    title: 'the password is wrong',
    set: { [`${WEB}.env.0`]: { name: 'DB_PASSWORD', value: 'secret' } },
    cause: /password authentication failed/,
    remedy: /correct the user or password/,
  },
  {
    title: 'the password is a variable in the syntax of Compose',
    set: { [`${WEB}.env.0`]: { name: 'DB_PASSWORD', value: '${PASSWORD}' } },
    cause: /DB_PASSWORD refers to a variable that was not expanded/,
    remedy: /`valueFrom`/,
  },
  {
    title: "the Pod uses the machine's DNS",
    set: { [`${POD}.dnsPolicy`]: 'Default', [`${POD}.initContainers`]: undefined },
    cause: /`dnsPolicy: Default` it does not use the cluster's DNS/,
    remedy: /`dnsPolicy: ClusterFirst`/,
  },
  {
    title: 'the database has another name',
    set: variable('DB_NAME', 'shop'),
    cause: /database "shop" does not exist/,
    remedy: /correct the name/,
  },
  {
    title: 'a migration has not run',
    set: variable('TABLE', 'invoices'),
    cause: /relation "invoices" does not exist/,
    remedy: /migrations/,
  },
  {
    title: 'the program demands TLS of a database that has none',
    set: variable('DB_SSLMODE', 'require'),
    cause: /does not support SSL/,
    remedy: /sslmode=disable/,
  },
  {
    title: 'Redis has a password that the program lacks',
    set: { [`${REDIS}.args`]: ['redis-server', '--requirepass', 'x'] },
    cause: /NOAUTH/,
    remedy: /password/,
  },
  {
    title: 'the program does not allow the host name',
    set: variable('ALLOWED_HOST', 'localhost'),
    cause: /got 400 .*Invalid HTTP_HOST/,
    remedy: /hosts that the program allows/,
  },
  {
    title: 'the uploads are mounted read-only',
    set: { [`${WEB}.volumeMounts.0.readOnly`]: true },
    visit: { path: '/upload', uploadMib: 0 },
    cause: /read-only file system/,
    remedy: /`readOnly`/,
  },
  {
    title: 'a NetworkPolicy keeps the site from its database',
    add: [policy({ podSelector: { matchLabels: { app: 'db' } } })],
    object: 'NetworkPolicy/closed',
    cause: /Service db, NetworkPolicy \S+closed has no rule/,
    remedy: /add a rule/,
  },
  {
    title: 'a NetworkPolicy forbids all outgoing connections',
    add: [policy({ podSelector: {}, policyTypes: ['Egress'] })],
    object: 'NetworkPolicy/closed',
    cause: /NetworkPolicy \S+closed has no rule for it \(egress of web-/,
    remedy: /add a rule/,
  },
  {
    title: 'the volume of the uploads is full',
    add: [claim('small', { storageClassName: 'replicated' })],
    set: usesClaim('small'),
    visit: { path: '/upload', uploadMib: 20 },
    object: 'PersistentVolumeClaim/small',
    cause: /volume is full/,
    remedy: /storage/,
  },
]);

const ROLLOUTS = about('Deployment/web', false, [
  {
    title: 'the registry has no such tag',
    set: { [`${WEB}.image`]: `${REGISTRY}/site:2` },
    cause: /site:2/,
    remedy: /has no such name or tag/,
  },
  {
    title: 'the image is private',
    set: { [`${WEB}.image`]: `${REGISTRY}/private:1` },
    cause: /private/,
    remedy: /`imagePullSecrets`/,
  },
  {
    title: 'the pull Secret does not exist',
    set: { [`${WEB}.image`]: `${REGISTRY}/private:1`, [`${POD}.imagePullSecrets`]: [{ name: 'login' }] },
    cause: /pull Secret login does not exist/,
    remedy: /docker-registry login/,
  },
  {
    title: 'the image was never loaded',
    set: { [`${WEB}.image`]: 'never-built:1', [`${WEB}.imagePullPolicy`]: 'Never' },
    cause: /never-built:1/,
    remedy: /kontiki image load/,
  },
  {
    title: 'the command is one string',
    set: { [`${WEB}.command`]: ['node site.ts serve'] },
    cause: /"node site.ts serve"/,
    remedy: /`command` is a list of words/,
  },
  {
    title: "Compose's command replaces the entry point",
    set: { [`${WEB}.command`]: ['serve'], [`${WEB}.args`]: undefined },
    cause: /"serve": executable file not found/,
    remedy: /`command`/,
  },
  {
    title: 'the command ends at once',
    set: { [`${WEB}.args`]: ['report'] },
    cause: /ends with code 0/,
    remedy: /foreground/,
  },
  {
    title: 'the image lacks a module',
    set: variable('PLUGIN', 'sharp'),
    cause: /Cannot find package 'sharp'/,
    remedy: /image lacks/,
  },
  {
    title: 'a volume hides the program',
    set: { [`${WEB}.volumeMounts.0.mountPath`]: '/app' },
    cause: /Cannot find module '\/app\/site.ts'/,
    remedy: /`volumeMount` hides/,
  },
  {
    title: 'a variable is missing',
    set: { [`${WEB}.envFrom`]: undefined },
    cause: /DB_HOST is not set/,
    remedy: /add that variable/,
  },
  {
    title: 'the Secret has no such key',
    set: { [`${WEB}.env.0.valueFrom.secretKeyRef.key`]: 'PASSWORD' },
    cause: /key PASSWORD/,
    remedy: /Secret or key/,
  },
  {
    title: 'the ConfigMap of envFrom does not exist',
    set: { [`${WEB}.envFrom.0.configMapRef.name`]: 'web' },
    cause: /"web" not found/,
    remedy: /missing ConfigMap/,
  },
  {
    title: 'the ConfigMap of a volume does not exist',
    set: { [`${POD}.volumes.0`]: { name: 'uploads', configMap: { name: 'files' } } },
    cause: /"files" not found/,
    remedy: /create/,
  },
  {
    title: 'the memory limit is too low',
    set: variable('CACHE_MIB', '300'),
    cause: /out of memory .* 256Mi/,
    remedy: /`resources.limits.memory`/,
  },
  {
    title: 'the memory limit is written as 128m',
    set: { [`${WEB}.resources`]: { limits: { memory: '128m' } } },
    cause: /memory limit is 128m/,
    remedy: /`Mi` mebibytes/,
  },
  {
    title: 'the root file system is read-only',
    set: { [`${WEB}.securityContext`]: { readOnlyRootFilesystem: true } },
    cause: /EROFS/,
    remedy: /`emptyDir`/,
  },
  {
    title: 'the user may not write where the program does',
    set: variable('RUN_DIR', '/var'),
    cause: /EACCES/,
    remedy: /`runAsUser`/,
  },
  {
    title: 'runAsNonRoot meets an image that runs as root',
    set: { [`${POD}.securityContext`]: { runAsNonRoot: true } },
    cause: /runAsNonRoot/,
    remedy: /runAsUser/,
  },
  {
    title: 'the readiness probe asks for a missing path',
    set: { [`${WEB}.readinessProbe.httpGet.path`]: '/health' },
    cause: /404 \(GET \/health\)/,
    remedy: /`readinessProbe.httpGet.path`/,
  },
  {
    title: 'the readiness probe asks for a page with a login',
    set: { [`${WEB}.readinessProbe.httpGet.path`]: '/account' },
    cause: /401/,
    remedy: /needs no login/,
  },
  {
    title: 'the program listens at another port than its probe',
    set: variable('PORT', '3000'),
    cause: /port 8000 refuses connections; the program listens at port 3000/,
    remedy: /`readinessProbe` to 3000/,
  },
  {
    title: 'the liveness probe kills a program that starts slowly',
    set: {
      ...variable('WARM_UP_SECONDS', '120'),
      [`${WEB}.livenessProbe`]: { tcpSocket: { port: 8000 }, periodSeconds: 3 },
    },
    cause: /killed because its liveness probe fails/,
    remedy: /`startupProbe`/,
  },
  {
    title: 'the init container waits for a host that does not exist',
    set: { [`${POD}.initContainers.0.env.1`]: { name: 'DB_HOST', value: 'postgres' } },
    cause: /init container migrate .*"postgres"/,
    remedy: /correct the host name/,
  },
  {
    title: 'the Service db sets DB_PORT',
    set: { [`${POD}.enableServiceLinks`]: true },
    cause: /invalid integer value "tcp:/,
    remedy: /`enableServiceLinks: false`/,
  },
  {
    title: 'the CPU request lacks its m',
    set: { [`${WEB}.resources.requests.cpu`]: '500' },
    cause: /Insufficient cpu/,
    remedy: /request of 500.*500 means whole cores, and 500m/,
  },
  {
    title: 'no node has the label of the nodeSelector',
    set: { [`${POD}.nodeSelector`]: { disk: 'ssd' } },
    cause: /selector/,
    remedy: /labels disk=ssd/,
  },
  {
    title: 'the claim does not exist',
    set: usesClaim('files'),
    cause: /claim files, which does not exist/,
    remedy: /create claim files/,
  },
  {
    title: 'the claim has the class of a cloud',
    add: [claim('cloud', { storageClassName: 'gp2' })],
    set: usesClaim('cloud'),
    object: 'PersistentVolumeClaim/cloud',
    cause: /StorageClass gp2 does not exist/,
    remedy: /`storageClassName`/,
  },
  {
    title: 'a hostPath does not exist on the node',
    set: { [`${POD}.volumes.0`]: { name: 'uploads', hostPath: { path: '/srv/site/uploads', type: 'Directory' } } },
    cause: /\/srv\/site\/uploads/,
    remedy: /create what is missing/,
  },
  {
    title: 'the ServiceAccount does not exist',
    // As in Kubernetes, the API fills in the field's older name, which would keep the value after the repair.
    set: { [`${POD}.serviceAccountName`]: 'site', [`${POD}.serviceAccount`]: 'site' },
    cause: /serviceaccount "site" not found/,
    remedy: /create that ServiceAccount/,
  },
  {
    title: 'the quota has no room for the Pod of a rollout',
    add: [objectOf('v1', 'ResourceQuota', 'team', { hard: { pods: '3' } })],
    set: RESTART,
    cause: /exceeded quota/,
    remedy: /ResourceQuota/,
  },
  {
    title: 'the rollout is paused',
    set: { ...RESTART, 'Deployment/web spec.paused': true },
    isWarning: true,
    cause: /paused/,
    remedy: /rollout resume/,
  },
  {
    title: 'the autoscaler names a Deployment that does not exist',
    add: [
      objectOf('autoscaling/v2', 'HorizontalPodAutoscaler', 'web', {
        maxReplicas: 3,
        scaleTargetRef: { apiVersion: 'apps/v1', kind: 'Deployment', name: 'site' },
      }),
    ],
    object: 'HorizontalPodAutoscaler/web',
    cause: /"site" not found/,
    remedy: /`scaleTargetRef`/,
  },
]);

const DATABASES = about('Deployment/db', true, [
  {
    title: 'PostgreSQL gets no password at its first start',
    set: { [`${DB}.env`]: [{ name: 'PGDATA', value: '/var/lib/postgresql/data/new' }] },
    cause: /POSTGRES_PASSWORD|password/i,
    remedy: /first password/,
  },
  {
    title: 'PostgreSQL gets a folder that is not empty',
    set: { [`${DB}.env.2.value`]: '/var/lib/postgresql/data' },
    cause: /exists but is not empty/,
    remedy: /`PGDATA`/,
  },
  {
    title: 'PostgreSQL is forced to run as another user',
    set: { [`${DB}.securityContext`]: { runAsUser: 1234 } },
    cause: /exited with code/,
    remedy: /`runAsUser`/,
  },
]);

const JOBS = about('CronJob/nightly', false, [
  {
    title: 'the nightly job lacks a variable',
    set: { [`${JOB}.template.spec.containers.0.env`]: undefined },
    runsJob: true,
    cause: /DB_PASSWORD is not set/,
    remedy: /add that variable/,
  },
  {
    title: 'the nightly job has a wrong argument',
    set: { [`${JOB}.template.spec.containers.0.args`]: ['reports'] },
    runsJob: true,
    cause: /unknown option 'reports'/,
    remedy: /`args`/,
  },
  {
    title: 'the nightly job runs past its deadline',
    set: { [`${JOB}.activeDeadlineSeconds`]: 2, [`${JOB}.template.spec.containers.0.args`]: ['serve'] },
    runsJob: true,
    cause: /deadline/,
    remedy: /`activeDeadlineSeconds`/,
  },
  {
    title: 'the nightly job is suspended',
    set: { 'CronJob/nightly spec.suspend': true },
    isWarning: true,
    cause: /suspended/,
    remedy: /`spec.suspend`/,
  },
]);

const INIT = `${POD}.initContainers.0`;
const NEW_SITE = ['Deployment/web'];
const secretOf = (metadata: object, data: object) => ({ apiVersion: 'v1', kind: 'Secret', metadata, data });

/** Mistakes that span several objects, or that are there from the first `kubectl apply`. */
const SETUPS = about('Deployment/web', true, [
  {
    title: 'the password is changed only in the Secret',
    set: { 'Secret/db stringData.password': 'new-password', ...RESTART },
    site: false,
    cause: /init container migrate .*password authentication failed.*Secret db, key password/,
    remedy: /first start.*ALTER USER/,
  },
  {
    title: "a Secret's value was encoded with its line break",
    add: [secretOf({ name: 'web-db' }, { password: btoa('change-me\n') })],
    set: Object.fromEntries([INIT, WEB].map((one) => [`${one}.env.0.valueFrom.secretKeyRef.name`, 'web-db'])),
    anew: NEW_SITE,
    cause: /Secret web-db, key password\) ends with a line break/,
    remedy: /`echo -n`/,
  },
  {
    title: 'the database names a key that its Secret lacks',
    set: { [`${DB}.env.1.valueFrom.secretKeyRef.key`]: 'POSTGRES_PASSWORD' },
    anew: NEW_SITE,
    object: 'Deployment/db',
    cause: /key POSTGRES_PASSWORD.*Secret db has the keys: password/,
    remedy: /correct its name/,
  },
  {
    title: 'the ConfigMap has localhost for the database',
    set: { 'ConfigMap/site data.DB_HOST': 'localhost' },
    anew: NEW_SITE,
    cause: /"localhost".*DB_HOST \(from ConfigMap site\)/,
    remedy: /localhost is the Pod itself.*restart/,
  },
  {
    title: 'a Service is renamed, but not in its client',
    remove: ['Service/redis'],
    add: [objectOf('v1', 'Service', 'redis-service', { selector: { app: 'redis' }, ports: [{ port: 6379 }] })],
    cause: /getaddrinfo \w+ redis; its variable REDIS_HOST/,
    remedy: /Services of this namespace: db, redis-service, web/,
  },
  {
    title: 'a Service is copied with its selector',
    set: { 'Service/redis spec.selector.app': 'db' },
    object: 'Service/redis',
    cause: /selects Pod db-.*not the Pods of Deployment redis.*port 6379 refuses/,
    remedy: /`spec.selector` to app=redis/,
  },
  {
    title: "the nightly job's Pods have the site's label",
    set: {
      [`${JOB}.template.metadata`]: { labels: { app: 'web' } },
      [`${JOB}.template.spec.containers.0.command`]: ['/usr/lib/node', '-e', 'setTimeout(() => {}, 9e5)'],
      [`${JOB}.template.spec.terminationGracePeriodSeconds`]: 0,
    },
    runsJob: true,
    deletesJobs: true,
    object: 'Service/web',
    cause: /also selects Pod run-/,
    remedy: /give that Pod other labels/,
  },
  {
    title: 'the whole site has the path type Exact',
    set: { 'Ingress/site spec.rules.0.http.paths.0.pathType': 'Exact' },
    visit: { path: '/healthz' },
    object: 'Ingress/site',
    isWarning: true,
    cause: /`pathType: Exact` and matches only \//,
    remedy: /`pathType: Prefix`/,
  },
  {
    title: 'the certificate is in another namespace',
    add: [secretOf({ name: 'shared-tls', namespace: 'kube-system' }, {})],
    set: { 'Ingress/site spec.tls.0.secretName': 'shared-tls' },
    object: 'Ingress/site',
    cause: /Secret shared-tls does not exist/,
    remedy: /create the Secret in its namespace/,
  },
  {
    title: 'the readiness probe uses HTTPS',
    set: { [`${WEB}.readinessProbe.httpGet.scheme`]: 'HTTPS' },
    anew: NEW_SITE,
    cause: /readiness probe: it uses TLS, but the port answers without it/,
    remedy: /`readinessProbe.httpGet.scheme`/,
  },
  {
    title: "the program refuses the probe's Host header",
    set: { 'ConfigMap/site data.ALLOWED_HOSTS': 'site.example' },
    anew: NEW_SITE,
    cause: /readiness probe.* 400/,
    remedy: /Pod's address as `Host`.*httpHeaders/,
  },
  {
    title: 'Redis must not run as root, but its image does',
    set: { 'Deployment/redis spec.template.spec.securityContext': { runAsNonRoot: true } },
    anew: ['Deployment/redis'],
    object: 'Deployment/redis',
    cause: /image will run as root/,
    remedy: /runAsUser/,
  },
  {
    title: "the database's root file system is read-only",
    set: { [`${DB}.securityContext`]: { readOnlyRootFilesystem: true } },
    object: 'Deployment/db',
    cause: /\/var\/run\/postgresql.*Read-only file system.*`readOnlyRootFilesystem: true`/,
    remedy: /`emptyDir`/,
  },
  {
    // Only one version of PostgreSQL is at hand, so an init container leaves the folder of an older one.
    title: 'the major version of PostgreSQL is raised in place',
    set: {
      [`${DB}.env.2.value`]: '/var/lib/postgresql/data/old',
      'Deployment/db spec.template.spec.initContainers': [
        {
          name: 'old-data',
          image: 'postgres:16',
          command: [
            'sh',
            '-c',
            'mkdir -pm 700 /d/old; cd /d/old; echo 13 >PG_VERSION; touch postgresql.conf; chown -R postgres .',
          ],
          volumeMounts: [{ name: 'data', mountPath: '/d' }],
        },
      ],
    },
    object: 'Deployment/db',
    cause: /(database files are incompatible|data directory was initialized by).*its image is postgres:16/,
    remedy: /`kubectl rollout undo`, and upgrade with a dump/,
  },
  {
    title: 'the claim has the class of a tutorial',
    set: { 'PersistentVolumeClaim/uploads spec.storageClassName': 'standard' },
    anew: [...NEW_SITE, 'PersistentVolumeClaim/uploads'],
    object: 'PersistentVolumeClaim/uploads',
    cause: /StorageClass standard does not exist/,
    remedy: /recreate it.*the classes are .*local-path/,
  },
  {
    title: "the nightly job's command line is one word",
    set: {
      [`${JOB}.template.spec.containers.0.command`]: ['sh -c "report > /tmp/out"'],
      [`${JOB}.template.spec.containers.0.args`]: undefined,
    },
    runsJob: true,
    object: 'CronJob/nightly',
    site: false,
    cause: /sh -c/,
    remedy: /`command` is a list of words/,
  },
  {
    title: 'a run that never ends blocks all later ones',
    set: { [`${JOB}.template.spec.containers.0.args`]: ['serve'], 'CronJob/nightly spec.schedule': '* * * * *' },
    deletesJobs: true,
    delayMs: 120_000,
    object: 'CronJob/nightly',
    site: false,
    isWarning: true,
    cause: /Job nightly-\d+ has been running since .*Forbid` .* not started/,
    remedy: /delete job.*`args`.*`activeDeadlineSeconds`/,
  },
]);

/** A mistake in Kubernetes, but not here: a Pod can always reach the cluster's DNS. */
export const POLICY_WITHOUT_DNS: Change = {
  add: [
    policy({
      podSelector: { matchLabels: { app: 'web' } },
      policyTypes: ['Egress'],
      egress: [
        { to: [{ podSelector: { matchLabels: { 'part-of': 'site' } } }], ports: [{ port: 5432 }, { port: 6379 }] },
      ],
    }),
  ],
  anew: NEW_SITE,
};

export const MISTAKES: readonly Mistake[] = [
  ...SETUPS,
  ...INGRESSES,
  ...SERVICES,
  ...ROLLOUTS,
  ...SETTINGS,
  ...JOBS,
  ...DATABASES,
];
