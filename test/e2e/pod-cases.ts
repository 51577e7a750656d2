/**
 * Run-once Pods that check what Kubernetes' node and storage conformance tests check inside a container. Each container
 * writes what it sees to its termination message, which must equal `says`. Checks of one kind share a Pod.
 */
import type { Container } from '#src/api/objects/container.ts';
import type { PodSpec } from '#src/api/objects/pod.ts';

export interface Check extends Partial<Container> {
  /** A shell script whose output becomes the termination message. */
  run?: string;
  says?: string;
  /** The expected exit code, if it is not 0. */
  exits?: number;
}

export interface PodCase {
  spec?: Partial<PodSpec>;
  annotations?: Record<string, string>;
  checks: Record<string, Check>;
}

const IDS = 'echo $(id -u):$(id -g)';
/** Returns a script that prints the mode, owner, group and content of files. */
const show = (...paths: string[]): string =>
  paths.map((path) => `stat -Lc '%a %u:%g' ${path}; cat ${path}; echo`).join('; ');
const field = (name: string, fieldPath: string): object => ({ name, valueFrom: { fieldRef: { fieldPath } } });
const amount = (name: string, resource: string, divisor?: string): object => ({
  name,
  valueFrom: { resourceFieldRef: { resource, ...(divisor ? { divisor } : {}) } },
});

const BOTH = ['disk', 'memory'].map((name) => ({ name, mountPath: `/${name}` }));
const MODES = `for at in disk memory; do for mode in 644 666 777; do
  file=/$at/$(id -u)-$mode; echo x > $file; chmod $mode $file; printf "$(stat -c %a $file) "; done; done`;

export const OBJECTS: object[] = [
  {
    apiVersion: 'v1',
    kind: 'ConfigMap',
    metadata: { name: 'config' },
    data: { color: 'red', 'some.file': 'line 1\nline 2' },
    binaryData: { raw: 'AAEC' },
  },
  { apiVersion: 'v1', kind: 'Secret', metadata: { name: 'secret' }, stringData: { password: 'hidden' } },
  {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name: 'foo-service' },
    spec: { clusterIP: '', ports: [{ port: 8765, targetPort: 8080 }] },
  },
];

export const CASES: Record<string, PodCase> = {
  environment: {
    annotations: { note: 'seen' },
    checks: {
      composed: {
        env: [
          { name: 'A', value: 'a' },
          { name: 'B', value: '$(A)b $$(A) $(NONE)' },
        ],
        run: 'echo "$B $0 $1"',
        args: ['$(A)', '$(B)'],
        says: 'ab $(A) $(NONE) a ab $(A) $(NONE)',
      },
      fields: {
        env: [
          field('NAME', 'metadata.name'),
          field('SPACE', 'metadata.namespace'),
          field('UID_', 'metadata.uid'),
          field('NODE', 'spec.nodeName'),
          field('ACCOUNT', 'spec.serviceAccountName'),
          field('NOTE', "metadata.annotations['note']"),
          field('LABEL', "metadata.labels['app']"),
          field('IP', 'status.podIP'),
          field('IPS', 'status.podIPs'),
          field('HOST', 'status.hostIP'),
          field('HOSTS', 'status.hostIPs'),
        ] as never,
        run: 'echo $NAME $SPACE ${#UID_} $NODE $ACCOUNT $NOTE $LABEL; [ $IP = $IPS ] && [ $HOST = $HOSTS ] && ip -o addr | grep -qF " $IP/" && echo own',
        says: 'environment default 36 n1 default seen environment\nown',
      },
      amounts: {
        resources: { requests: { cpu: '250m', memory: '32Mi' }, limits: { cpu: '1250m', memory: '64Mi' } },
        env: [
          amount('CR', 'requests.cpu', '1m'),
          amount('CL', 'limits.cpu'),
          amount('MR', 'requests.memory'),
          amount('ML', 'limits.memory', '1Mi'),
        ] as never,
        run: 'echo $CR $CL $MR $ML',
        says: '250 2 33554432 64',
      },
      allocatable: {
        env: [
          amount('CL', 'limits.cpu'),
          amount('ML', 'limits.memory'),
          amount('DL', 'limits.ephemeral-storage'),
        ] as never,
        run: '[ $CL -ge 1 ] && [ $ML -gt 100000000 ] && [ $DL -gt 100000000 ] && echo all',
        says: 'all',
      },
      sources: {
        env: [
          { name: 'COLOR', valueFrom: { configMapKeyRef: { name: 'config', key: 'color' } } },
          { name: 'PASSWORD', valueFrom: { secretKeyRef: { name: 'secret', key: 'password' } } },
          { name: 'NONE', valueFrom: { configMapKeyRef: { name: 'none', key: 'x', optional: true } } },
        ],
        envFrom: [
          { configMapRef: { name: 'config' } },
          { prefix: '1-$_', secretRef: { name: 'secret' } },
          { configMapRef: { name: 'none', optional: true } },
        ],
        // The shell passes on only variables with valid shell names, so the others are read from /proc.
        run: `echo $COLOR $PASSWORD \${NONE-unset} $color; tr '\\0' '\\n' < /proc/$$$$/environ | grep -E '^(1-|some)'`,
        says: 'red hidden unset red\nsome.file=line 1\n1-$_password=hidden',
      },
      services: {
        run: `env | grep ^FOO_SERVICE_ | sed -E 's/[0-9]+\\.[0-9]+\\.[0-9]+\\.[0-9]+/IP/' | sort; echo $KUBERNETES_SERVICE_PORT_HTTPS`,
        says: [
          'FOO_SERVICE_PORT=tcp://IP:8765',
          'FOO_SERVICE_PORT_8765_TCP=tcp://IP:8765',
          'FOO_SERVICE_PORT_8765_TCP_ADDR=IP',
          'FOO_SERVICE_PORT_8765_TCP_PORT=8765',
          'FOO_SERVICE_PORT_8765_TCP_PROTO=tcp',
          'FOO_SERVICE_SERVICE_HOST=IP',
          'FOO_SERVICE_SERVICE_PORT=8765',
          '443',
        ].join('\n'),
      },
    },
  },
  files: {
    annotations: { note: 'a "quoted" one' },
    spec: {
      volumes: [
        { name: 'config', configMap: { name: 'config' } },
        {
          name: 'items',
          configMap: { name: 'config', defaultMode: 0o400, items: [{ key: 'color', path: 'deep/er', mode: 0o444 }] },
        },
        { name: 'secret', secret: { secretName: 'secret', defaultMode: 0o400 } },
        { name: 'absent', secret: { secretName: 'absent', optional: true } },
        {
          name: 'down',
          downwardAPI: {
            items: [
              { path: 'labels', fieldRef: { fieldPath: 'metadata.labels' } },
              { path: 'annotations', mode: 0o400, fieldRef: { fieldPath: 'metadata.annotations' } },
              { path: 'cpu', resourceFieldRef: { containerName: 'files', resource: 'limits.cpu', divisor: '1m' } },
            ],
          },
        },
        {
          name: 'all',
          projected: {
            defaultMode: 0o440,
            sources: [
              { configMap: { name: 'config', items: [{ key: 'color', path: 'one/color' }] } },
              { secret: { name: 'secret' } },
              { downwardAPI: { items: [{ path: 'name', fieldRef: { fieldPath: 'metadata.name' } }] } },
              { serviceAccountToken: { path: 'token', expirationSeconds: 600, audience: 'them' } },
            ],
          },
        },
      ],
    },
    checks: {
      files: {
        resources: { limits: { cpu: '300m' } },
        volumeMounts: ['config', 'items', 'secret', 'absent', 'down', 'all'].map((name) => ({
          name,
          mountPath: `/${name}`,
        })),
        run: [
          show('/config/color', '/items/deep/er', '/secret/password'),
          'od -An -tx1 /config/raw; ls /absent | wc -l',
          show('/down/labels', '/down/annotations', '/down/cpu', '/all/one/color', '/all/password', '/all/name'),
          "stat -Lc '%a' /all/token; cut -d. -f2 /all/token | tr _- /+ | base64 -d 2>/dev/null | grep -o '\"aud\":[^]]*'",
          '(echo x > /config/color) 2>&1 | grep -o Read-only; ls /items; readlink /config/color',
        ].join('; '),
        says: [
          '644 0:0\nred',
          '444 0:0\nred',
          '400 0:0\nhidden',
          ' 00 01 02\n0',
          '644 0:0\napp="files"',
          '400 0:0\nnote="a \\"quoted\\" one"',
          '644 0:0\n300',
          '440 0:0\nred',
          '440 0:0\nhidden',
          '440 0:0\nfiles',
          '440\n"aud":["them"',
          'Read-only\ndeep\n..data/color',
        ].join('\n'),
      },
      // Mounts a single file over another file, and a subdirectory of a volume.
      'sub-paths': {
        env: [field('POD_NAME', 'metadata.name')] as never,
        volumeMounts: [
          { name: 'config', mountPath: '/etc/motd', subPath: 'color' },
          { name: 'all', mountPath: '/one', subPath: 'one' },
          { name: 'down', mountPath: '/cpu', subPath: 'cpu' },
          { name: 'secret', mountPath: '/word', subPath: 'password' },
        ],
        run: 'cat /etc/motd /one/color /cpu /word',
        says: 'redred300hidden',
      },
    },
  },
  group: {
    spec: {
      securityContext: { runAsUser: 1000, runAsGroup: 3000, fsGroup: 1001, supplementalGroups: [2000] },
      volumes: [
        { name: 'secret', secret: { secretName: 'secret', defaultMode: 0o440 } },
        { name: 'config', configMap: { name: 'config' } },
        { name: 'disk', emptyDir: {} },
        { name: 'memory', emptyDir: { medium: 'Memory' } },
        { name: 'token', projected: { sources: [{ serviceAccountToken: { path: 'token' } }] } },
      ],
    },
    checks: {
      group: {
        volumeMounts: ['secret', 'config', 'disk', 'memory', 'token'].map((name) => ({ name, mountPath: `/${name}` })),
        run: [
          'echo $(id -u):$(id -g) $(id -G)',
          show('/secret/password', '/config/color'),
          `for at in disk memory; do echo x > /$at/new; stat -c '%a %u:%g' /$at /$at/new; done`,
          "test -r /token/token && stat -Lc '%a' /token/token",
        ].join('; '),
        says: [
          '1000:3000 3000 1001 2000',
          '440 0:1001\nhidden',
          '644 0:1001\nred',
          '2777 0:1001\n644 1000:1001',
          '3777 0:1001\n644 1000:1001',
          '640',
        ].join('\n'),
      },
    },
  },
  directories: {
    spec: {
      volumes: [
        { name: 'disk', emptyDir: {} },
        { name: 'memory', emptyDir: { medium: 'Memory' } },
        { name: 'small', emptyDir: { medium: 'Memory', sizeLimit: '1Mi' } },
      ],
    },
    checks: {
      modes: {
        volumeMounts: [...BOTH, { name: 'small', mountPath: '/small' }],
        run: [
          "stat -c '%a %u:%g' /disk /memory",
          "grep -c ' /memory tmpfs' /proc/mounts",
          MODES,
          'head -c 2000000 /dev/zero > /small/large 2>/dev/null || echo full',
        ].join('; '),
        says: '777 0:0\n1777 0:0\n1\n644 666 777 644 666 777 full',
      },
      'modes-of-others': {
        volumeMounts: BOTH,
        securityContext: { runAsUser: 1001 },
        run: MODES,
        says: '644 666 777 644 666 777',
      },
      expanded: {
        env: [field('POD_NAME', 'metadata.name')] as never,
        volumeMounts: [
          { name: 'disk', mountPath: '/part', subPathExpr: '$(POD_NAME)/logs' },
          { name: 'disk', mountPath: '/whole' },
        ],
        run: 'echo x > /part/log; ls /whole/directories/logs',
        says: 'log',
      },
    },
  },
  confined: {
    spec: { securityContext: { runAsUser: 1001, runAsGroup: 2002 } },
    checks: {
      'of-pod': { run: `${IDS}`, says: '1001:2002' },
      'of-container': { securityContext: { runAsUser: 65_534, runAsGroup: 7 }, run: IDS, says: '65534:7' },
      'no-escalation': {
        securityContext: { allowPrivilegeEscalation: false },
        run: 'grep -E "NoNewPrivs|CapEff" /proc/self/status',
        says: 'CapEff:\t0000000000000000\nNoNewPrivs:\t1',
      },
      'read-only': {
        securityContext: { readOnlyRootFilesystem: true, runAsUser: 0 },
        run: '(echo x > /file) 2>&1 | grep -o Read-only',
        says: 'Read-only',
      },
      writable: { securityContext: { runAsUser: 0 }, run: 'echo x > /file && cat /file', says: 'x' },
      unprivileged: {
        securityContext: { privileged: false, runAsUser: 0 },
        run: 'ip link add dummy0 type dummy 2>&1 | grep -oi "not permitted"',
        says: 'not permitted',
      },
      capabilities: {
        securityContext: { runAsUser: 0, capabilities: { drop: ['ALL'], add: ['CHOWN'] } },
        run: 'grep CapEff /proc/self/status',
        says: 'CapEff:\t0000000000000001',
      },
      seccomp: {
        securityContext: { seccompProfile: { type: 'RuntimeDefault' } },
        run: 'grep Seccomp: /proc/self/status',
        says: 'Seccomp:\t2',
      },
      unconfined: {
        securityContext: { seccompProfile: { type: 'Unconfined' } },
        run: 'grep Seccomp: /proc/self/status',
        says: 'Seccomp:\t0',
      },
    },
  },
  endings: {
    checks: {
      file: { run: 'printf DONE', says: 'DONE' },
      'own-path': {
        command: ['sh', '-c', 'printf DONE > /dev/own-path'],
        terminationMessagePath: '/dev/own-path',
        securityContext: { runAsUser: 1000 },
        says: 'DONE',
      },
      'log-of-failed': {
        command: ['sh', '-c', 'echo why; exit 3'],
        terminationMessagePolicy: 'FallbackToLogsOnError',
        says: 'why',
        exits: 3,
      },
      'log-of-good': { command: ['sh', '-c', 'echo why'], terminationMessagePolicy: 'FallbackToLogsOnError', says: '' },
      'file-before-log': {
        command: ['sh', '-c', 'echo why; printf OK > /dev/termination-log'],
        terminationMessagePolicy: 'FallbackToLogsOnError',
        says: 'OK',
      },
      killed: { command: ['sh', '-c', 'sh -c "kill -9 \\$$$$"; exit $?'], says: '', exits: 137 },
      'out-of-memory': {
        // The program waits before it allocates, because an OOM kill right after the start is only detected by a node
        // that can read the kernel log.
        command: ['node', '-e', 'const all = []; setTimeout(() => { for (;;) all.push(Buffer.alloc(1e7, 1)); }, 2000)'],
        resources: { limits: { memory: '48Mi' } },
        says: '',
        exits: 137,
      },
      'no-such-command': { command: ['/no/such/command'], exits: 128 },
    },
  },
  names: {
    spec: {
      hostname: 'host',
      subdomain: 'sub',
      hostAliases: [{ ip: '123.45.67.89', hostnames: ['foo', 'bar'] }],
      dnsPolicy: 'None',
      dnsConfig: {
        nameservers: ['1.1.1.1'],
        searches: ['resolv.conf.local'],
        options: [{ name: 'ndots', value: '2' }],
      },
      securityContext: { sysctls: [{ name: 'kernel.shm_rmid_forced', value: '1' }] },
      shareProcessNamespace: true,
    },
    checks: {
      names: {
        run: [
          'hostname; head -1 /etc/hosts; tail -1 /etc/hosts; grep -o "host.sub.*" /etc/hosts; cat /etc/resolv.conf',
          'cat /proc/sys/kernel/shm_rmid_forced; [ $$$$ != 1 ] && echo shared',
        ].join('; '),
        says: [
          'host\n# Kubernetes-managed hosts file.\n123.45.67.89\tfoo\tbar\nhost.sub.default.svc.cluster.local\thost',
          'nameserver 1.1.1.1\nsearch resolv.conf.local\noptions ndots:2',
          '1\nshared',
        ].join('\n'),
      },
    },
  },
  // Mounts /var/log as Fluent Bit, Promtail and Filebeat do. If the engine's files are on a separate disk, the logs are
  // symbolic links into that disk.
  collector: {
    spec: { volumes: [{ name: 'log', hostPath: { path: '/var/log' } }] },
    checks: {
      reads: {
        volumeMounts: [{ name: 'log', mountPath: '/log', readOnly: true }],
        command: [
          'sh',
          '-c',
          `exec >/dev/termination-log
          for log in containers/collector_default_reads-*.log pods/default_collector_*/reads/0.log; do
            until [ -e /log/$log ] || [ -L /log/$log ]; do sleep 0.1; done; echo found
          done`,
        ],
        says: 'found\nfound',
      },
    },
  },
  machine: {
    spec: {
      hostNetwork: true,
      hostPID: true,
      volumes: [
        { name: 'hosts', hostPath: { path: '/etc/hosts', type: 'File' } },
        { name: 'null', hostPath: { path: '/dev/null', type: 'CharDevice' } },
      ],
    },
    checks: {
      machine: {
        volumeMounts: [{ name: 'null', mountPath: '/null' }],
        run: 'grep -c "^# Kubernetes-managed hosts file.$" /etc/hosts; [ $(echo /proc/[0-9]* | wc -w) -gt 5 ] && echo all; stat -c %F /null',
        says: '0\nall\ncharacter special file',
      },
      'own-hosts': {
        volumeMounts: [{ name: 'hosts', mountPath: '/etc/hosts', readOnly: true }],
        run: 'grep -c Kubernetes-managed /etc/hosts; true',
        says: '0',
      },
    },
  },
};

export const podOfCase = (name: string, { spec, annotations, checks }: PodCase): object => ({
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { name, labels: { app: name }, ...(annotations ? { annotations } : {}) },
  spec: {
    restartPolicy: 'Never',
    terminationGracePeriodSeconds: 1,
    ...spec,
    containers: Object.entries(checks).map(([check, { run, says: _says, exits: _exits, ...container }]) => ({
      name: check,
      image: 'kontiki/demo',
      ...(run === undefined ? {} : { command: ['sh', '-c', `exec >/dev/termination-log 2>&1; ${run}`] }),
      ...container,
    })),
  },
});
