/**
 * Tests of the real kubectl against built-in kinds: listing, creating, explaining, describing and errors, beyond what
 * test/compat/transcripts/kinds.txt covers.
 */
import { startKubectlServer } from '#test/support/kubectl-server.ts';
import { kubectls } from '#test/support/kubectls.ts';
import { needs } from '#test/support/needs.ts';
import { isLong } from '#test/sim/seeds.ts';

const STATEFUL_SET = `
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  serviceName: db
  replicas: 2
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec: {containers: [{name: main, image: postgres}]}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
`;
const DAEMON_SET = `
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: agent}
spec:
  selector: {matchLabels: {app: agent}}
  template:
    metadata: {labels: {app: agent}}
    spec: {nodeSelector: {disk: ssd}, containers: [{name: main, image: agent}]}
`;
const CRON_JOB = `
apiVersion: batch/v1
kind: CronJob
metadata: {name: nightly}
spec:
  schedule: "0 3 * * *"
  jobTemplate:
    spec: {template: {spec: {restartPolicy: Never, containers: [{name: main, image: busybox}]}}}
`;
const VOLUME = `
apiVersion: v1
kind: PersistentVolume
metadata: {name: disk}
spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, hostPath: {path: /data}}
`;
const AUTOSCALER_V2 = `
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: memory}
spec:
  maxReplicas: 4
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}
  metrics: [{type: Resource, resource: {name: memory, target: {type: AverageValue, averageValue: 100Mi}}}]
`;
const SIGNING_REQUEST = `
apiVersion: certificates.k8s.io/v1
kind: CertificateSigningRequest
metadata: {name: jane}
spec:
  signerName: kubernetes.io/kube-apiserver-client
  usages: [client auth]
  username: mallory
  request: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUFBPQotLS0tLUVORCBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0K
`;
const TOKEN_REVIEW =
  '{"apiVersion":"authentication.k8s.io/v1","kind":"TokenReview","metadata":{},"spec":{"token":"nobody\'s"}}';

type Step = [string, RegExp, string?];

/**
 * Marks a step that the transcripts of test/compat or other server tests also cover. Only long test runs include it.
 */
const elsewhere = (...step: Step): Step[] => (isLong ? [step] : []);

const steps: Step[] = [
  ['api-resources', /horizontalpodautoscalers +hpa +autoscaling\/v2 +true +HorizontalPodAutoscaler/],
  ...elsewhere(
    'api-resources --api-group=rbac.authorization.k8s.io -o name',
    /clusterrolebindings\.rbac\.authorization\.k8s\.io/,
  ),
  ['create ns tour', /created/],
  ['create job hello -n tour --image=busybox -- true', /job\.batch\/hello created/],
  ...elsewhere(
    'get job hello -n tour -o jsonpath={.spec.selector.matchLabels}',
    /batch\.kubernetes\.io\/controller-uid/,
  ),
  // Each kubectl call starts with discovery, so objects are created and shown together where possible.
  [
    'create -n tour -f -',
    /cronjob\.batch\/nightly created[^]*memory created[^]*persistentvolume\/disk created[^]*certificates\.k8s\.io\/jane created/,
    [CRON_JOB, AUTOSCALER_V2, VOLUME, SIGNING_REQUEST].join('---'),
  ],
  ...elsewhere(
    'create -n tour -f -',
    /spec\.schedule: Invalid value: "0 25 \* \* \*"/,
    CRON_JOB.replace('0 3', '0 25'),
  ),
  ['create job now -n tour --from=cronjob/nightly', /job\.batch\/now created/],
  [
    'get job,cj -n tour',
    /NAME +STATUS +COMPLETIONS +DURATION +AGE\s+job\.batch\/hello +Running +0\/1[^]*SCHEDULE +TIMEZONE +SUSPEND +ACTIVE +LAST SCHEDULE +AGE\s+cronjob\.batch\/nightly +0 3 \* \* \* +<none> +False +0 +<none>/,
  ],
  [
    'create ingress web -n tour --rule=example.com/*=web:80,tls=cert --class=nginx',
    /ingress\.networking\.k8s\.io\/web created/,
  ],
  ...elsewhere('create priorityclass high --value=1000', /created/),
  [
    'create priorityclass too-high --value=1000000001',
    /maximum allowed value of a user defined priority is 1000000000/,
  ],
  [
    'create deployment web.site -n tour --image=nginx',
    /Warning: metadata\.name: this is used in Pod names and hostnames/,
  ],
  ['create deployment web -n tour --image=nginx', /created/],
  ['autoscale deployment web -n tour --min=1 --max=5 --cpu-percent=70', /autoscaled/],
  ...elsewhere('get horizontalpodautoscalers.v1.autoscaling web -n tour -o yaml', /targetCPUUtilizationPercentage: 70/),
  [
    'get horizontalpodautoscalers.v1.autoscaling memory -n tour -o jsonpath={.metadata.annotations}',
    /autoscaling\.alpha\.kubernetes\.io\/metrics.*targetAverageValue.*100Mi/,
  ],
  // A v1 client that writes back what it read must not lose any v2 field.
  ['annotate horizontalpodautoscalers.v1.autoscaling memory -n tour a=b', /annotate/],
  ['get hpa -n tour', /memory: <unknown>\/100Mi[^]*web +Deployment\/web +cpu: <unknown>\/70% +1 +5 +0/],
  ['apply -n tour -f -', /statefulset\.apps\/db created/, STATEFUL_SET],
  // kubectl resends the claim templates whenever they have defaults, as it does against Kubernetes. This changes
  // nothing.
  ['apply -n tour -f -', /statefulset\.apps\/db configured/, STATEFUL_SET],
  ...elsewhere('get sts db -n tour -o jsonpath={.metadata.generation}', /^1$/),
  ...elsewhere(
    'apply -n tour -f -',
    /updates to statefulset spec for fields other than 'replicas'/,
    STATEFUL_SET.replace('serviceName: db', 'serviceName: other'),
  ),
  ['scale sts db -n tour --replicas=3', /scaled/],
  ['get sts db -n tour --subresource=scale', /NAME +DESIRED +AVAILABLE +AGE\s+db +3 +0/],
  ['get sts db -n tour --subresource=status', /NAME +READY +AGE\s+db +0\/3/],
  // The generation has increased only once, through the change of scale.
  [
    'get sts db -n tour -o jsonpath={.spec.volumeClaimTemplates[0].kind}{.metadata.generation}',
    /^PersistentVolumeClaim2$/,
  ],
  ['apply --server-side -n tour -f -', /daemonset\.apps\/agent serverside-applied/, DAEMON_SET],
  ['set image ds/agent main=agent:2 -n tour', /image updated/],
  ['get ds agent -n tour -o jsonpath={.metadata.annotations}{.metadata.generation}', /template\.generation":"2"\}2$/],
  ['apply -f -', /is immutable after creation/, VOLUME.replace('/data', '/other')],
  ...elsewhere('get pv', /disk +1Gi +RWO +Retain +Pending/),
  [
    'get csr,prioritylevelconfigurations',
    /jane +\d+s +kubernetes\.io\/kube-apiserver-client +admin +<none> +Pending[^]*leader-election +Limited +10 +16 +4 +50/,
  ],
  ['certificate approve jane', /approved/],
  ...elsewhere('get csr jane', /Approved/),
  ['certificate deny jane', /is already Approved/],
  ['auth whoami --as=Łukasz', /Łukasz/],
  ['auth can-i --list -n tour', /\*\.\* +\[\] +\[\] +\[\*\]/],
  ...elsewhere(
    'auth can-i --list --as=system:node:n1 --as-group=system:nodes',
    /pods\/eviction +\[\] +\[\] +\[create\]/,
  ),
  ['create --validate=false -o jsonpath={.status} -f -', /"authenticated":false/, TOKEN_REVIEW],
  [
    'get all -n tour',
    /daemonset\.apps\/agent[^]*statefulset\.apps\/db[^]*horizontalpodautoscaler[^]*cronjob\.batch\/nightly[^]*job\.batch\/hello/,
  ],
  ...elsewhere('explain cronjob.spec', /KIND: +CronJob[^]*schedule\t<string> -required-/),
  ['explain networkpolicy.spec.ingress.from', /ipBlock\t<IPBlock>/],
  ['describe hpa web -n tour', /resource cpu on pods/],
  ['describe ingress web -n tour', /cert terminates example\.com/],
  ...elsewhere('delete job hello -n tour', /deleted/),
  ['get tokenreviews', /MethodNotAllowed/],
];

/**
 * Whether this kubectl version supports a command. kubectl before 1.28 has no whoami. Columns come from the server, so
 * they are the same for every version.
 */
function isFor(binary: string, command: string): boolean {
  return !(binary.endsWith('1.27') && (command.startsWith('auth whoami') || command.startsWith('create --validate')));
}

// The kubectl binaries to test. Columns and messages come from the server, so ordinary runs use only the newest.
const binaries = kubectls(27)
  .map(({ path }) => path)
  .slice(isLong ? 0 : -1);
// If there is no kubectl, still declare one test, so that the missing binary is reported.
for (const binary of binaries.length === 0 ? ['kubectl'] : binaries) {
  needs('kubectl', binaries.length > 0, { serial: true })(
    `${binary.split('/').at(-1)} creates and shows built-in kinds as it does against Kubernetes`,
    async (t) => {
      t.timeout(900_000);
      const running = await startKubectlServer(binary);
      try {
        for (const [command, want, stdin] of steps.filter(([name]) => isFor(binary, name)))
          t.regex(await running.kubectl(command, stdin), want, `kubectl ${command}`);
      } finally {
        await running.stop();
      }
    },
  );
}
