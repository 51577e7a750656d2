/**
 * The network self-test between machines. It sends UDP packets between the test namespaces of two nodes: a small one,
 * and one as large as the route allows. The other node echoes each from a different port, so the reply is a new flow,
 * and a firewall that allows connections in only one direction blocks it.
 *
 *   10.64.0.0   ── the route of Pods ──  10.64.1.0
 *   10.64.0.255 ── alternative route ──  10.64.1.255     only while the first fails (network/pod-paths.ts)
 */
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { NodeNetwork, PodRoute, PodRouteEchoResult, PodRouteTestResult } from '#src/base/ports/dataplane.ts';
import type { NetworkPathFinder } from './paths.ts';
import { planPodRoutes, routeMtu } from './routes.ts';
import {
  firstAddressOfCidr,
  lastAddressOfCidr,
  SELF_TEST_ECHO_PORT,
  type SelfTestNetns,
  type SelfTestSockets,
} from './test-namespace.ts';

/** A test packet consists of one of these prefixes, an id, and padding. */
const REQUEST = 'kontiki?';
const ANSWER = 'kontiki!';
const ID_BYTES = 8;
const HEAD_BYTES = REQUEST.length + ID_BYTES;
/** The combined size of the IPv4 and UDP headers. */
const UDP_HEADERS = 28;
/**
 * Several attempts are needed: the first large packet may only serve to discover the path MTU, and any packet may be
 * lost.
 */
const ATTEMPTS = 4;
/**
 * An attempt waits for a number of short timers instead of one deadline, so that a pause of this process does not look
 * like packet loss.
 */
const TURNS = 10;
const TURN_MS = 25;
/** The number of packets sent at once. Their replies fit into a socket's buffer, even with jumbo frames. */
const BURST = 8;

interface Target {
  ip: string;
  bytes: number;
}

type Cross = (network: NodeNetwork, routes: readonly PodRoute[]) => Promise<PodRouteTestResult[]>;

export function createCrossNodeNetworkTest(parts: {
  main: SelfTestNetns;
  otherWay: SelfTestNetns;
  paths: Pick<NetworkPathFinder, 'toAll' | 'uplinkMtu'>;
}): Cross {
  const { paths } = parts;
  const askMain = createEchoes(parts.main);
  const askOtherWay = createEchoes(parts.otherWay);
  return async (network, routes) => {
    const tried = routes.filter(({ triesOtherWay }) => triesOtherWay);
    if (tried.length === 0) parts.otherWay.close();
    const plan = planPodRoutes(network, routes, await paths.toAll([...new Set(routes.map(({ via }) => via))]));
    const linkMtu = await paths.uplinkMtu();
    const targetOf = (ip: string, range: string): Target => ({
      ip,
      bytes: Math.min(linkMtu, routeMtu(plan, `${ip}/32`) ?? routeMtu(plan, range) ?? Infinity),
    });
    const targets = routes.map(({ podCidr }) => targetOf(firstAddressOfCidr(podCidr), podCidr));
    const [echoes, otherEchoes] = await Promise.all([
      askMain(targets),
      tried.length === 0 ? [] : askOtherWay(tried.map(({ podCidr }) => targetOf(lastAddressOfCidr(podCidr), podCidr))),
    ]);
    return routes.map((route, at) => {
      const otherWay = otherEchoes[tried.indexOf(route)];
      return { echo: echoes[at]!, bytes: targets[at]!.bytes, ...(otherWay === undefined ? {} : { otherWay }) };
    });
  };
}

/**
 * Returns a function that sends echo requests from this namespace. From its first call on, the namespace also answers
 * the requests of other nodes.
 */
function createEchoes(namespace: SelfTestNetns): (targets: readonly Target[]) => Promise<PodRouteEchoResult[]> {
  /** The packets of the running test that have no reply yet, keyed by id. */
  const unanswered = new Map<string, { ip: string; packet: Buffer }>();
  let served: SelfTestSockets | undefined;

  function serve({ listener, sender }: SelfTestSockets): void {
    listener.on('message', (packet, { address }) => {
      if (packet.length < HEAD_BYTES) return;
      const kind = packet.toString('latin1', 0, REQUEST.length);
      if (kind === ANSWER && unanswered.get(idOf(packet))?.packet.length === packet.length)
        unanswered.delete(idOf(packet));
      if (kind !== REQUEST) return;
      packet.write(ANSWER, 'latin1');
      sender.send(packet, SELF_TEST_ECHO_PORT, address);
    });
  }

  function request(ip: string, bytes: number): string {
    const packet = Buffer.concat([Buffer.from(REQUEST, 'latin1'), randomBytes(ID_BYTES)], bytes - UDP_HEADERS);
    unanswered.set(idOf(packet), { ip, packet });
    return idOf(packet);
  }

  return async (targets) => {
    const sockets = await namespace.sockets();
    if (sockets !== served) serve(sockets);
    served = sockets;
    unanswered.clear();
    const ids = targets.map(({ ip, bytes }) => ({
      small: request(ip, UDP_HEADERS + HEAD_BYTES),
      full: request(ip, bytes),
    }));
    for (let attempt = 0; attempt < ATTEMPTS && unanswered.size > 0; attempt += 1) {
      for (const [at, { ip, packet }] of [...unanswered.values()].entries()) {
        send(sockets, packet, ip);
        if ((at + 1) % BURST === 0) await sleep(1);
      }
      for (let turn = 0; turn < TURNS && unanswered.size > 0; turn += 1) await sleep(TURN_MS);
    }
    return ids.map(({ small, full }) => (!unanswered.has(full) ? 'full' : unanswered.has(small) ? 'none' : 'small'));
  };
}

const idOf = (packet: Buffer): string => packet.toString('hex', REQUEST.length, HEAD_BYTES);

function send({ sender }: SelfTestSockets, packet: Buffer, ip: string): void {
  try {
    sender.send(packet, SELF_TEST_ECHO_PORT, ip);
  } catch {
    // The namespace was closed in the meantime. The packet counts as lost, and the next test gets a new namespace.
  }
}
