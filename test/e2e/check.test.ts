/** Tests `kontiki check` on a real cluster: it passes, detects deliberate breakage, and leaves nothing behind. */
import type { ExecutionContext } from 'ava';
import { formatCheckReport, type ClusterCheckReport } from '#src/cli/check/results.ts';
import { findProgram } from '#src/drivers/system/commands.ts';
import { missingHere } from '#src/volumes/process/devices/device.ts';
import { background, canMakeNetns, createLab, eventually, kubectlPath, MAIN, type Lab } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';

const nft = findProgram('nft');
const canRun = canMakeNetns() && kubectlPath !== undefined && nft !== undefined && missingHere() === undefined;

/** One StorageClass that retains its volumes, and one with a user's volume that no check may claim. */
const CLASSES = `
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: { name: kept }
provisioner: local-path.kontiki
reclaimPolicy: Retain
volumeBindingMode: WaitForFirstConsumer
---
apiVersion: v1
kind: PersistentVolume
metadata: { name: mine }
spec: { storageClassName: local-path, accessModes: [ReadWriteOnce], capacity: { storage: 1Gi }, hostPath: { path: /nowhere } }
`;

/** With this admission policy every NetworkPolicy allows everything, as if none were enforced. */
const OPEN_POLICIES = `
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata: { name: open }
spec:
  reinvocationPolicy: Never
  matchConstraints:
    resourceRules: [{ apiGroups: [networking.k8s.io], apiVersions: [v1], operations: [CREATE], resources: [networkpolicies] }]
  mutations:
    - patchType: JSONPatch
      jsonPatch: { expression: '[JSONPatch{op: "remove", path: "/spec/ingress/0/ports"}]' }
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata: { name: open }
spec: { policyName: open }
`;

async function check(lab: Lab, timeoutSeconds: number): Promise<ClusterCheckReport & { code: number }> {
  const { code, stdout, stderr } = await lab.kontiki('check', '--json', '--timeout', String(timeoutSeconds));
  if (stdout === '') throw new Error(stderr);
  return { ...(JSON.parse(stdout) as ClusterCheckReport), code };
}

const cellsOf = ({ nodes }: ClusterCheckReport, wanted: string): string[] =>
  Object.entries(nodes).flatMap(([node, tests]) =>
    Object.entries(tests).flatMap(([test, { outcome }]) => (outcome === wanted ? [`${node} ${test}`] : [])),
  );

const objectsOf = async (lab: Lab): Promise<string> =>
  (await lab.kubectl('get', 'namespaces,persistentvolumes,volumeattachments,pods,services', '-A', '-o', 'name')).stdout;

async function passes(t: ExecutionContext, lab: Lab): Promise<number> {
  t.is((await lab.apply(CLASSES)).code, 0);
  const before = await objectsOf(lab);
  const report = await check(lab, 300);
  t.is(report.code, 0, formatCheckReport(report));
  const tests = 'pods pod-to-pod cluster-ip node-port dns policy ingress logs exec claim/kept claim/replicated'.split(
    ' ',
  );
  t.deepEqual(
    cellsOf(report, 'passed'),
    ['n1', 'n2'].flatMap((node) => tests.map((test) => `${node} ${test}`)),
  );
  t.regex(
    formatCheckReport(report),
    /^- claim\/local-path not measured on n1 n2: a claim might take your PersistentVolume mine$/m,
  );
  t.is(await objectsOf(lab), before);
  await lab.kubectl('delete', 'storageclass', '--all');
  return report.seconds;
}

async function fails(t: ExecutionContext, lab: Lab, seconds: number): Promise<void> {
  const [from, to] = (await lab.kubectl('get', 'nodes', '-o', 'jsonpath={.items[*].spec.podCIDR}')).stdout.split(' ');
  const rule = `ip saddr ${from} ip daddr ${to} tcp dport 8080 drop`;
  const table = `table ip firewall { chain forward { type filter hook forward priority -10; ${rule}; }; }\n`;
  t.is((await lab.execWith(table, nft ?? '', '-f', '-')).code, 0);
  t.is((await lab.apply(OPEN_POLICIES)).code, 0);
  // The timeout is derived from the duration of the first run, because the machine may be busy. That run included the
  // volume checks, so the timeout is enough for the checks that still pass.
  const report = await check(lab, Math.ceil(1.5 * seconds) + 2);
  const text = formatCheckReport(report);
  t.is(report.code, 1, text);
  t.deepEqual(cellsOf(report, 'failed'), ['n1 pod-to-pod', 'n1 cluster-ip', 'n1 policy', 'n2 policy'], text);
  t.regex(text, /^n1 +✔ +✘ +✘ +✔ +✔ +✘ +✔ +✔ +✔$/m);
  t.regex(text, /^✘ pod-to-pod failed on n1: the Pod on n2 \([\d.]+\): the connection timed out$/m);
  t.regex(text, /^✘ policy failed on n1 n2: a port that the NetworkPolicy forbids accepts connections$/m);
}

/**
 * Interrupts `kontiki check` with signals. The firewall is still in place, so the checks cannot finish before the
 * signal arrives.
 */
async function isInterrupted(t: ExecutionContext, lab: Lab): Promise<void> {
  const start = () => background(lab, process.execPath, MAIN, 'check', '--timeout', '300', '--data', lab.data);
  const namespaces = async (): Promise<string[]> => (await objectsOf(lab)).match(/kontiki-check-\w+/g) ?? [];
  await eventually('the end of the last check', 30_000, async () => (await namespaces()).length === 0);
  const before = await objectsOf(lab);
  const killed = start();
  await eventually('its Pods', 30_000, async () => /^pod\//m.test(await objectsOf(lab)));
  await killed.end('SIGKILL');
  const [abandoned] = await namespaces();
  const next = start();
  await eventually('the next check', 30_000, async () => (await namespaces()).some((name) => name !== abandoned));
  t.is(await next.end('SIGINT'), 130, next.output());
  t.is(await objectsOf(lab), before, 'neither the killed check nor the interrupted one has left anything');
}

needs('root, network namespaces, nft, FUSE, loop devices and kubectl', canRun, { serial: true })(
  'kontiki check passes on a healthy cluster, names what is broken, and cleans up after a signal',
  async (t) => {
    t.timeout(900_000);
    const lab = await createLab({ runtime: 'process', nodes: 2 });
    try {
      t.regex((await lab.kontiki('check')).stderr, /there is no cluster/);
      t.is((await lab.up()).code, 0);
      await fails(t, lab, await passes(t, lab));
      await isInterrupted(t, lab);
    } finally {
      await lab.close();
    }
  },
);
