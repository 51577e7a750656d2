/** Tests that what follows from a machine that is down or degraded is listed under that machine. */
import { readFileSync } from 'node:fs';
import test from 'ava';
import type { Node, NodeCondition } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { describeUnsyncedLoss } from '#src/base/unsynced-writes.ts';
import { formatFenceNote } from '#src/base/fence-note.ts';
import { withoutEffectsOfBadLink } from '#src/cli/commands/diagnosis/status-diagnoses.ts';
import { describeFailovers } from '#src/cli/commands/diagnosis/status-failovers.ts';
import { formatWhyCommandOutput } from '#src/health/why/print.ts';
import { diagnoseAllObjects } from '#src/health/why/survey.ts';
import { explainWhyWaiting } from '#src/health/why/why.ts';
import { type RecordedCluster, sourcesOfRecording } from '#test/support/recorded-cluster.ts';

const NOW = Date.parse('2027-01-04T12:01:00Z');
const LATELY = '2027-01-04T12:00:00Z';
const HOST = 'kubernetes.io/hostname';
const namespace = 'shop';
const labels = { app: 'trio' };
const readCondition = (name: string) =>
  JSON.parse(
    readFileSync(new URL(`../../fixtures/node-condition-${name}.json`, import.meta.url), 'utf8'),
  ) as NodeCondition;
const BROKEN_PATH = readCondition('broken-path');

function node(name: string, ready = 'True', ...conditions: NodeCondition[]): Node {
  return {
    metadata: { name, labels: { [HOST]: name } },
    spec: { taints: ready === 'True' ? [] : [{ key: 'node.kubernetes.io/unreachable', effect: 'NoSchedule' }] },
    status: {
      allocatable: { cpu: '2', pods: '110' },
      conditions: [{ type: 'Ready', status: ready, lastTransitionTime: LATELY }, ...conditions],
    },
  };
}

const apart = { topologyKey: HOST, labelSelector: { matchLabels: labels } };
const specOf = (cpu: string) => ({
  containers: [{ name: 'c', resources: { requests: { cpu } } }],
  affinity: { podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [apart] } },
});

/** Returns a set of three with anti-affinity. Its last member is on n3, or else fits on no node. */
function cluster(last: Node, { isPlaced, cpu = '1' }: { isPlaced: boolean; cpu?: string }): RecordedCluster['objects'] {
  const ownerReferences = [{ apiVersion: 'apps/v1', kind: 'StatefulSet', name: 'trio', uid: 'trio', controller: true }];
  const unschedulable = {
    type: 'PodScheduled',
    status: 'False',
    reason: 'Unschedulable',
    message:
      "0/3 nodes are available: 1 node(s) had untolerated taint(s), 2 node(s) didn't match pod anti-affinity rules.",
  };
  const pods = ['n1', 'n2', isPlaced ? 'n3' : undefined].map((nodeName, index): Pod => ({
    metadata: {
      name: `trio-${index}`,
      namespace,
      uid: `trio-${index}`,
      labels,
      ownerReferences,
      creationTimestamp: LATELY,
    },
    spec: { ...specOf(cpu), ...(nodeName && { nodeName }) },
    status: nodeName
      ? { phase: 'Running', conditions: [{ type: 'Ready', status: 'True' }] }
      : { phase: 'Pending', conditions: [unschedulable] },
  }));
  const spec = {
    replicas: 3,
    selector: { matchLabels: labels },
    template: { metadata: { labels }, spec: specOf(cpu) },
  };
  const statefulsets = [{ metadata: { name: 'trio', namespace, uid: 'trio' }, spec, status: { readyReplicas: 2 } }];
  return { nodes: [node('n1'), node('n2'), last], namespaces: [{ metadata: { name: namespace } }], pods, statefulsets };
}

const survey = (objects: RecordedCluster['objects'], forbidden: string[] = []) =>
  diagnoseAllObjects(sourcesOfRecording({ nowMs: NOW, objects }, forbidden), { namespace: '' });
const why = async (objects: RecordedCluster['objects']): Promise<string> =>
  String(
    formatWhyCommandOutput(
      await explainWhyWaiting(sourcesOfRecording({ nowMs: NOW, objects }), { type: 'pod', name: 'trio-2', namespace }),
    ),
  );

test('a member that only the lost machine would take is listed under that machine, without advice on its affinity', async (t) => {
  const [issue, ...others] = await survey(cluster(node('n3', 'Unknown'), { isPlaced: false }));
  t.deepEqual(others, []);
  t.like(issue, { kind: 'Node', name: 'n3', state: 'Silent' });
  t.true(issue!.affects.some(({ kind, name }) => kind === 'StatefulSet' && name === 'trio'));
});

test('a user who may not read Nodes is told that a node is down, and not to relax the affinity', async (t) => {
  const [issue] = await survey(cluster(node('n3', 'Unknown'), { isPlaced: false }), ['nodes']);
  t.regex(issue?.remedy ?? '', /^a node that would take it is down/);
});

test('a member that the lost machine would not take either stays a problem of its own', async (t) => {
  const issues = await survey(cluster(node('n3', 'Unknown'), { isPlaced: false, cpu: '500' }));
  t.deepEqual(
    issues.map(({ name, state }) => `${name} ${state}`),
    ['n3 Silent', 'trio Unschedulable'],
  );
});

test('a Pod that is still called ready on a node without its engine leads to that node', async (t) => {
  t.regex(
    await why(cluster(node('n3', 'False'), { isPlaced: true })),
    /waits for node n3; it does not move early, because its/,
  );
});

test("a closed port of a Pod on a node without its engine is no mistake of the Pod's Service", async (t) => {
  const services = [{ metadata: { name: 'trio', namespace }, spec: { selector: labels, ports: [{ port: 80 }] } }];
  const pods = { 'trio-2': { closedPorts: [80] } };
  const statesBeside = async (last: Node): Promise<string[]> => {
    const all = cluster(last, { isPlaced: true });
    const objects = { ...all, services, pods: all['pods']!.toReversed() };
    const issues = await diagnoseAllObjects(sourcesOfRecording({ nowMs: NOW + 600_000, objects, pods }), {
      namespace: '',
    });
    return issues.map(({ state }) => state);
  };
  t.deepEqual(await statesBeside(node('n3')), ['NotListening']);
  t.deepEqual(await statesBeside(node('n3', 'False')), ['NotReady']);
});

test('why gives the reason for which a Pod stays at the end of a broken path, and status names that path', async (t) => {
  const objects = cluster(node('n3', 'True', { ...BROKEN_PATH, message: BROKEN_PATH.message!.replace('n3', 'n1') }), {
    isPlaced: true,
  });
  t.regex(
    await why(objects),
    /behind a bad link; it does not move early, because its successor has no place: .*anti-affinity/,
  );
  const issues = await survey(objects);
  t.like(issues, [
    { name: 'n3', state: 'BrokenPath', remedy: 'check the switches, routes and firewalls between n3 and n1' },
  ]);
  const unreached = (peer: string) => ({
    part: 'pod-routes',
    cause: `no packet gets to the Pod network of ${peer} and back`,
    effect: '',
    sinceMs: NOW,
  });
  t.deepEqual(withoutEffectsOfBadLink('n1', [unreached('n3'), unreached('n2')], issues), [unreached('n2')]);
});

test("a failover's possible loss stands in the machine's problem, and in status after the machine is back", async (t) => {
  const event = {
    metadata: { name: 'e', namespace },
    involvedObject: { kind: 'PersistentVolumeClaim', namespace, name: 'uploads' },
    reason: 'VolumeFenced',
    message: formatFenceNote({ node: 'n3', loss: describeUnsyncedLoss([], true) }),
    lastTimestamp: LATELY,
  };
  const loss = 'files that were written without fsync during the fault, or in the 2 s before it, may be lost';
  const [issue] = await survey({ nodes: [node('n3', 'Unknown')], events: [event] });
  t.true(issue?.reason.endsWith(`. 1 volume has moved away; ${loss}`));
  t.deepEqual(describeFailovers([event]), [`${LATELY}  shop/uploads moved off n3; ${loss}`]);
});

test('a machine without a Pod network points to its firewall', async (t) => {
  const [issue] = await survey({ nodes: [node('n3', 'True', readCondition('no-pod-network'))] });
  t.like(issue, { name: 'n3', state: 'NoPodNetwork' });
  t.regex(issue!.remedy!, /^check the firewall of n3/);
});

test('a silent node whose machine answers is not said to be off', async (t) => {
  const [narrow] = await survey({ nodes: [node('n3', 'Unknown', readCondition('large-packets-lost'))] });
  t.regex(`${narrow?.reason}; ${narrow?.remedy}`, /drops large ones.*; give the switch port of n3 the MTU/);
  const [ended] = await survey({ nodes: [node('n3', 'Unknown', readCondition('machine-lost'))] });
  t.regex(ended!.reason, /have ended, as they do when their disk fails/);
});

test('the message about a node without its engine names the engine, also without foreign text', async (t) => {
  const down = node('n3', 'False');
  down.status!.conditions![0]!.message = 'container runtime is down: secret';
  t.like(await survey({ nodes: [down] }), [
    {
      reasonWithoutOutput: 'its container engine does not answer, so it cannot run Pods',
      remedy: 'start or restart Docker or containerd on n3',
    },
  ]);
});
