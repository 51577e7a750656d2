/**
 * The self-test between this node and each other machine. It publishes its results in the node's annotations, from
 * which both sides choose their routes.
 * Read next: network/pod-paths.ts (the choice), drivers/dataplane/crossing.ts (the packets).
 */
import type { Node } from '#src/api/objects/node.ts';
import { NODES } from '#src/api/resources.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type {
  Dataplane,
  NetworkCheckResult,
  PodRoute,
  PodRouteEchoResult,
  PodRouteTestResult,
} from '#src/base/ports/dataplane.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { NodeCache } from '#src/client/cache.ts';
import type { Client } from '#src/client/client.ts';
import { hostAddressOfNode, isNodeReadyAndReachable, nodeAnswersNetworkSelfTest } from '#src/network/node-facts.ts';
import {
  evaluateNetworkPathTest,
  formatTruncatedNames,
  hostAddressesInAnnotation,
  type NetworkPathTestHistory,
  type NetworkPathVerdict,
  TUNNEL_REASON_MESSAGE,
  TUNNELLED_HOSTS_ANNOTATION,
  UNREACHABLE_HOSTS_ANNOTATION,
} from '#src/network/pod-paths.ts';
import { podRoutes } from '#src/network/routes.ts';
import { resultIfPrerequisiteUnmet, type SelfTestProbe, type SelfTestResultLookup } from './self-tests.ts';

const BEFORE = ['services'];
const NOT_LISTED: NetworkCheckResult = { result: 'pending', detail: 'the node has not read the Nodes yet' };
const NOT_ROUTED: NetworkCheckResult = {
  result: 'not measured',
  detail: 'Pods here have no routes to other machines; their connections go over the peer links',
};
const ECHOES: readonly PodRouteEchoResult[] = ['full', 'small', 'none'];

interface MachinesProbeParts {
  clock: Clock;
  log: Log;
  dataplane: Pick<Dataplane, 'testRoutes'>;
  cache: NodeCache;
  client: Pick<Client, 'patch'>;
  nodeName: string;
}

/** The result of one network self-test round with one machine. */
interface PathResult {
  name: string;
  route: PodRoute;
  crossing: PodRouteTestResult;
  verdict: NetworkPathVerdict;
}

export function crossHostSelfTestProbe(parts: MachinesProbeParts): SelfTestProbe<'machines'> {
  const { clock, log, dataplane, client, nodeName } = parts;
  // The service proxy keeps this informer running.
  const nodes = parts.cache.shared<Node>('nodes');
  let histories = new Map<string, NetworkPathTestHistory>();

  async function test(resultOf: SelfTestResultLookup): Promise<NetworkCheckResult | undefined> {
    const own = nodes.get(undefined, nodeName);
    if (!nodes.isSynced() || own === undefined) return NOT_LISTED;
    const others = nodes
      .list()
      .filter((node) => ![undefined, hostAddressOfNode(own)].includes(hostAddressOfNode(node)));
    const known = dataplane.testRoutes === undefined ? NOT_ROUTED : resultIfPrerequisiteUnmet(BEFORE, resultOf);
    const paths = others.length === 0 || known !== undefined ? [] : await crossTo(others.filter(takesPart));
    await publish(own, { others, paths });
    if (others.length === 0) return undefined;
    const tested = new Set(paths.map(({ route }) => route.via));
    return known ?? summaryOf(paths, { untested: others.filter((node) => !tested.has(hostAddressOfNode(node) ?? '')) });
  }

  async function crossTo(peers: readonly Node[]): Promise<PathResult[]> {
    const names = new Map(peers.map(({ metadata, spec }) => [spec?.podCIDR, metadata.name ?? '']));
    const routes = podRoutes(nodes.list(), nodeName).filter(({ podCidr }) => names.has(podCidr));
    const crossings = (await dataplane.testRoutes?.(routes)) ?? [];
    const rounds = routes.map((route, at) => ({ name: names.get(route.podCidr)!, route, crossing: crossings[at]! }));
    const before = histories;
    histories = new Map();
    return [...Map.groupBy(rounds, ({ route }) => route.via)].map(([machine, ofMachine]) => {
      // The nodes of one machine share their routes, so the best result shows what those routes can carry.
      const best = ofMachine.toSorted((a, b) => rankOf(a.crossing) - rankOf(b.crossing))[0]!;
      const round = { way: best.route, crossing: best.crossing, nowMs: clock.monotonicMs() };
      const { history, verdict } = evaluateNetworkPathTest(before.get(machine), round);
      histories.set(machine, history);
      return { ...best, verdict };
    });
  }

  async function publish(own: Node, { others, paths }: { others: Node[]; paths: PathResult[] }): Promise<void> {
    const machines = new Set(others.map(hostAddressOfNode));
    const tunnelled = new Set(
      hostAddressesInAnnotation(own, TUNNELLED_HOSTS_ANNOTATION).filter((machine) => machines.has(machine)),
    );
    // A tunnel that only the other node's annotation lists can be removed only by that node.
    const changes = paths.filter(
      ({ route, verdict }) => verdict === 'change' && (!route.isTunnelled || tunnelled.has(route.via)),
    );
    for (const { route } of changes) {
      if (route.isTunnelled) tunnelled.delete(route.via);
      else tunnelled.add(route.via);
    }
    const unreached = paths.flatMap((path) =>
      path.verdict === 'passed' || changes.includes(path) ? [] : path.route.via,
    );
    const wanted = {
      [UNREACHABLE_HOSTS_ANNOTATION]: unreached.toSorted().join(),
      [TUNNELLED_HOSTS_ANNOTATION]: [...tunnelled].toSorted().join(),
    };
    const differing = Object.entries(wanted).filter(
      ([key, value]) => hostAddressesInAnnotation(own, key).join() !== value,
    );
    if (differing.length === 0) return;
    const annotations = Object.fromEntries(differing.map(([key, value]) => [key, value === '' ? null : value]));
    try {
      await client.patch(NODES, nodeName, { type: 'merge', body: { metadata: { annotations } } });
    } catch (error) {
      // If publishing fails, the next self-test round tries again. The kubelet reports a Node that cannot be written.
      log.debug('failed to publish the result of the network self-test', { error: errorMessageOf(error) });
      return;
    }
    for (const { name, route } of changes)
      if (route.isTunnelled)
        log.info('switching Pod traffic to a direct route: test packets through the tunnel were lost', { node: name });
      else log.info(`switching Pod traffic to the tunnel: ${TUNNEL_REASON_MESSAGE}`, { node: name });
  }

  /**
   * Returns the Node fields that a network self-test round depends on. Heartbeats, and test results between other
   * nodes, change none of them.
   */
  function factsOf(node: Node): string {
    const own = hostAddressOfNode(nodes.get(undefined, nodeName)) ?? '';
    if (hostAddressOfNode(node) === own) return own;
    const lists = [UNREACHABLE_HOSTS_ANNOTATION, TUNNELLED_HOSTS_ANNOTATION].map((annotation) =>
      hostAddressesInAnnotation(node, annotation).includes(own),
    );
    return String([hostAddressOfNode(node), node.spec?.podCIDR, takesPart(node), lists]);
  }

  return {
    tests: {
      machines: {
        part: 'pod-routes',
        effect: 'Pods on this node and on those machines do not reach each other.',
        remedy:
          'Allow UDP 4789 (with WireGuard: 51820) between the machines, in their firewalls and in those of the network.',
        // A failure is reported without extra delay, because the test fails only after several rounds on both nodes.
        afterMs: 0,
      },
    },
    after: BEFORE,
    watch: (wake) =>
      nodes.onChange((type, node, previous) => {
        if (type !== 'MODIFIED' || previous === undefined || factsOf(node) !== factsOf(previous)) wake();
      }),
    async run(resultOf) {
      const machines = await test(resultOf);
      return machines === undefined ? {} : { machines };
    },
  };
}

const takesPart = (node: Node): boolean => nodeAnswersNetworkSelfTest(node) && isNodeReadyAndReachable(node);

const rankOf = ({ echo, otherWay = 'none' }: PodRouteTestResult): number =>
  ECHOES.indexOf(echo) * ECHOES.length + ECHOES.indexOf(otherWay);

const namesOf = (paths: readonly PathResult[]): string => formatTruncatedNames(paths.map(({ name }) => name));

const bytesOf = (paths: readonly PathResult[]): number => Math.min(...paths.map(({ crossing }) => crossing.bytes));

/** Combines the results. The test passes only if it passed with every machine. */
function summaryOf(paths: readonly PathResult[], { untested }: { untested: readonly Node[] }): NetworkCheckResult {
  const {
    passed = [],
    failed = [],
    unconfirmed = [],
    pending = [],
    change = [],
  } = Object.groupBy(paths, ({ verdict }) => verdict);
  if (failed.length > 0) return { result: 'failed', detail: failureOf(failed) };
  const open = [...pending, ...change];
  if (open.length > 0) return { result: 'pending', detail: `no answer from the Pod network of ${namesOf(open)} yet` };
  const sentences = (all: [names: string[], text: string][]): string[] =>
    all.flatMap(([names, text]) => (names.length === 0 ? [] : `${formatTruncatedNames(names)}: ${text}`));
  const nodeNames = (isWanted: (node: Node) => boolean): string[] =>
    untested.filter(isWanted).map(({ metadata }) => metadata.name ?? '');
  const missing = sentences([
    [unconfirmed.map(({ name }) => name), 'no answer, and no sign that the test runs there'],
    [nodeNames((node) => !isNodeReadyAndReachable(node)), 'not ready'],
    [
      nodeNames(isNodeReadyAndReachable),
      'an earlier release, or a node without routes, which does not answer this test',
    ],
  ]);
  const detail = [...missing, ...(passed.length === 0 ? [] : [successOf(passed)])].join('; ');
  return { result: missing.length === 0 ? 'passed' : 'not measured', detail };
}

function successOf(paths: readonly PathResult[]): string {
  const tunnelled = paths.filter(({ route }) => route.isTunnelled);
  const which = tunnelled.length === paths.length ? '' : ` to ${namesOf(tunnelled)}`;
  const how = tunnelled.length === 0 ? '' : `, through the tunnel${which}, since ${TUNNEL_REASON_MESSAGE}`;
  return `packets of ${bytesOf(paths)} bytes reach the Pod network of ${namesOf(paths)} and come back${how}`;
}

function failureOf(paths: readonly PathResult[]): string {
  const { silent = [], narrow = [] } = Object.groupBy(paths, ({ crossing: { echo, otherWay } }) =>
    echo === 'small' || otherWay === 'small' ? 'narrow' : 'silent',
  );
  return [
    ...(silent.length === 0 ? [] : [`no packet gets to ${FIXED_TEXTS.podNetworkOf}${namesOf(silent)} and back`]),
    ...(narrow.length === 0
      ? []
      : [
          `small packets get to ${FIXED_TEXTS.podNetworkOf}${namesOf(narrow)} and back, but none of ${bytesOf(narrow)} bytes: lower the MTU of the machines' links to what the network carries`,
        ]),
  ].join('; ');
}
