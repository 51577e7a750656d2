/** Pods whose lifecycles the tests in pods.test.ts follow. */
import { buildPauseImage } from '#src/drivers/engines/pause-image.ts';

const container = (run: string): string => `name: c, image: kontiki/demo, command: [sh, -c, '${run}']`;
const FOREVER = 'exec sleep 31415';
/** The script traps SIGTERM, because a container's first process ignores signals that it has no handler for. */
const ENDS = 'trap exit TERM; while :; do sleep 0.2; done';
/** The smallest image that every node has. */
const { reference: SMALL } = await buildPauseImage();

const pod = (name: string, spec: string, metadata = ''): string => `---
apiVersion: v1
kind: Pod
metadata: { name: ${name}${metadata} }
spec:
  terminationGracePeriodSeconds: 1
  ${spec.trim()}
`;

const once = (first: string, then: string): string => `[ -e /data/been ] && ${then}; touch /data/been; ${first}`;
const DATA = 'volumes: [{ name: data, emptyDir: {} }]';
const MOUNTED = 'volumeMounts: [{ name: data, mountPath: /data }]';
const note = (word: string): string => `printf "${word} " >> /data/log`;
const TELL = 'cat /data/log > /dev/termination-log';

/** Returns one container with the given probes. All these containers share one Pod network. */
const probed = (name: string, run: string, probes: string): string =>
  `    - { name: ${name}, image: kontiki/demo, command: [sh, -c, '${run}'], ${probes} }`;
const often = 'periodSeconds: 1, failureThreshold: 1';
/** A long probe timeout, because commands are slow on a busy machine. */
const patient = 'periodSeconds: 1, timeoutSeconds: 60';

export const PODS = [
  `---
apiVersion: v1
kind: ConfigMap
metadata: { name: changing }
data: { changing: "old\\n" }
---
apiVersion: v1
kind: Secret
metadata: { name: going }
stringData: { key: value }
---
apiVersion: v1
kind: Service
metadata: { name: listener }
spec: { selector: { app: listener }, ports: [{ port: 8080 }] }
`,
  pod('always', `containers: [{ ${container(once('exit 0', FOREVER))}, ${MOUNTED} }]\n  ${DATA}`),
  pod(
    'on-failure',
    `restartPolicy: OnFailure\n  containers: [{ ${container(once('exit 1', 'exit 0'))}, ${MOUNTED} }]\n  ${DATA}`,
  ),
  pod(
    'init',
    `
  restartPolicy: Never
  terminationGracePeriodSeconds: 30
  initContainers:
    - { name: first, image: kontiki/demo, command: [sh, -c, '${note('first')}'], ${MOUNTED} }
    - name: side
      image: kontiki/demo
      restartPolicy: Always
      command: [sh, -c, 'trap "${note('over').replaceAll('"', '\\"')}; ${TELL}; exit 0" TERM; ${note('side')}; while :; do sleep 0.1; done']
      startupProbe: { exec: { command: [test, -s, /data/log] }, ${patient} }
      ${MOUNTED}
    - { name: second, image: kontiki/demo, command: [sh, -c, '${note('second')}'], ${MOUNTED} }
  containers: [{ ${container(`${note('main')}; ${TELL}`)}, ${MOUNTED} }]
  ${DATA}`,
  ),
  pod(
    'init-fails',
    `restartPolicy: Never\n  initContainers: [{ name: i, image: kontiki/demo, command: ['false'] }]\n  containers: [{ ${container('exit 0')} }]`,
  ),
  pod(
    'init-retries',
    `initContainers: [{ name: i, image: kontiki/demo, command: ['false'] }]\n  containers: [{ ${container('exit 0')} }]`,
  ),
  pod(
    'probed',
    `containers:
${[
  probed(
    'file',
    `touch /tmp/health; sleep 2; rm /tmp/health; ${FOREVER}`,
    `livenessProbe: { exec: { command: [cat, /tmp/health] }, ${often} }`,
  ),
  probed('closed-port', FOREVER, `livenessProbe: { tcpSocket: { port: 9 }, ${often} }`),
  probed('grpc', FOREVER, `livenessProbe: { grpc: { port: 9 }, ${often} }`),
  probed('status', FOREVER, `livenessProbe: { httpGet: { port: 8001, path: /none }, ${often} }`),
  probed(
    'well',
    'mkdir -p /www; echo ok > /www/healthz; exec httpd -f -p 8001 -h /www',
    `livenessProbe: { httpGet: { port: 8001, path: /healthz }, initialDelaySeconds: 2, ${patient} }`,
  ),
  // The port is that of the container above, which may start any time later.
  probed(
    'well-tcp',
    FOREVER,
    `startupProbe: { tcpSocket: { port: 8001 }, failureThreshold: 300, ${patient} }, livenessProbe: { tcpSocket: { port: 8001 }, initialDelaySeconds: 2, ${patient} }`,
  ),
  probed('well-exec', FOREVER, `livenessProbe: { exec: { command: ['true'] }, ${patient} }`),
  probed(
    'started',
    `sleep 3; touch /tmp/up; ${FOREVER}`,
    `startupProbe: { exec: { command: [test, -e, /tmp/up] }, failureThreshold: 100, ${patient} }, livenessProbe: { exec: { command: [test, -e, /tmp/up] }, ${patient} }`,
  ),
  probed('never-ready', FOREVER, `readinessProbe: { exec: { command: ['false'] }, ${often} }`),
].join('\n')}`,
  ),
  pod(
    'listener',
    'containers: [{ name: c, image: kontiki/demo, ports: [{ containerPort: 8080, hostPort: 18080 }] }]',
    ', labels: { app: listener }',
  ),
  pod('gated', `readinessGates: [{ conditionType: example.com/open }]\n  containers: [{ ${container(FOREVER)} }]`),
  pod(
    'late',
    `initContainers: [{ name: i, image: kontiki/demo, command: ['true'] }]\n  containers: [{ ${container(FOREVER)} }]`,
  ),
  pod(
    'live',
    `
  containers:
    - ${`{ ${container(FOREVER)}, volumeMounts: [{ name: down, mountPath: /down }, { name: all, mountPath: /all }, { name: gone, mountPath: /gone }] }`}
  volumes:
    - { name: down, downwardAPI: { items: [{ path: labels, fieldRef: { fieldPath: metadata.labels } }] } }
    - { name: gone, secret: { secretName: going, optional: true } }
    - name: all
      projected: { sources: [{ configMap: { name: changing } }, { configMap: { name: coming, optional: true } }] }`,
    ', labels: { state: old }',
  ),
  pod(
    'waits',
    `restartPolicy: Never\n  containers: [{ ${container('exit 0')}, env: [{ name: A, valueFrom: { configMapKeyRef: { name: late, key: key } } }] }]`,
  ),
  pod(
    'waits-path',
    `
  restartPolicy: Never
  containers:
    - name: c
      image: kontiki/demo
      command: ['true']
      env: [{ name: AT, valueFrom: { fieldRef: { fieldPath: "metadata.annotations['path']" } } }]
      volumeMounts: [{ name: data, mountPath: /data, subPathExpr: $(AT) }]
  ${DATA}`,
    ', annotations: { path: ../.. }',
  ),
  pod('no-image', 'containers: [{ name: c, image: "none:1", imagePullPolicy: Never }]'),
  pod('bad-image', 'containers: [{ name: c, image: "Not/An/Image" }]'),
  pod(
    'unsafe',
    `securityContext: { sysctls: [{ name: kernel.msgmax, value: "1" }] }\n  containers: [{ ${container('exit 0')} }]`,
  ),
  pod(
    'image-volume',
    `
  restartPolicy: Never
  containers:
    - ${`{ ${container('exec > /dev/termination-log; test -s /image/pause && echo there; touch /image/x 2>/dev/null || echo read-only')}, volumeMounts: [{ name: image, mountPath: /image }] }`}
  volumes: [{ name: image, image: { reference: ${SMALL} } }]`,
  ),
].join('');

const ask = (word: string): string => `{ host: 127.0.0.1, port: 18080, path: /${word} }`;
const say = (word: string): string =>
  `{ exec: { command: [sh, -c, 'wget -qO- http://$LISTENER_SERVICE_HOST:8080/${word}'] } }`;

/** Pods that are created once the Pod `listener` accepts requests. */
export const LATER_PODS = pod(
  'hooked',
  `
  terminationGracePeriodSeconds: 30
  containers:
    - { name: http, image: kontiki/demo, command: [sh, -c, '${ENDS}'], lifecycle: { postStart: { httpGet: ${ask('start-http')} }, preStop: { httpGet: ${ask('stop-http')} } } }
    - { name: exec, image: kontiki/demo, command: [sh, -c, '${ENDS}'], lifecycle: { postStart: ${say('start-exec')}, preStop: ${say('stop-exec')} } }`,
);
