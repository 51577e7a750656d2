/**
 * Probes resource limits on real processes: full disks, and clients that request a lot and read nothing. ring.ts runs
 * these probes on the same nodes after its faults, and test/e2e/second-ring.test.ts checks the observations.
 */
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect, type TLSSocket } from 'node:tls';
import type { Ring, RingNode } from './nodes.ts';

const PATH = '/api/v1/namespaces/default/configmaps';
const LARGE_BYTES = 900_000;
const LARGE_COUNT = 4;
/** The size of each node's disk: enough for a few log segments, the log's reserve and a snapshot. */
export const DISK_MB = 160;
const WITHIN_MS = 180_000;
const READERS = 12;
const WATCHERS = 12;
/** How many times each large object is written while the clients are not reading. */
const ROUNDS = 5;
/**
 * The limit on the server's memory growth while 24 clients request a quarter of a gigabyte in total and read none of
 * it.
 */
export const SILENT_CLIENTS_MB_MAX = 100;
/** Less than STALLED_CLIENT_TIMEOUT_MS, after which the server frees what it holds for those clients anyway. */
const SILENT_MS_MAX = 25_000;

export interface Limits {
  /** The status and responses of a node whose disk is full. */
  full: { alarms: string[]; ready: boolean | undefined; write: number; writeMs: number; read: number; oldRead: number };
  /** The writes sent to the other nodes in the meantime: the total, and the number acknowledged. */
  others: { asked: number; acknowledged: number };
  /** The responses while a majority of the disks is full, and the time to recover once there is space again. */
  most: { oldReads: number[]; write: number; healedMs: number };
  /**
   * For the node whose clients do not read: its resident memory in MB before and after, and the slowest concurrent
   * write.
   */
  silent: { beforeMb: number; afterMb: number; slowestMs: number; refused: number };
  /** The names of acknowledged objects that some node lacks at the end. */
  lost: string[];
}

export class LimitsOf {
  readonly #ring: Ring;
  readonly #acknowledged: string[] = [];
  #made = 0;

  constructor(ring: Ring) {
    this.#ring = ring;
  }

  async find(): Promise<Limits> {
    for (let i = 0; i < 10; i += 1) await this.#create(this.#ring.nodes[i % 3] as RingNode);
    const { full, others, free } = await this.#fillOne();
    const most = await this.#fillMost(free);
    const silent = await this.#keepSilent();
    return { full, others, most, silent, lost: await this.#lostNames() };
  }

  async #create(at: RingNode): Promise<number> {
    const name = `small-${(this.#made += 1)}`;
    const body = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name }, data: { a: name } };
    const { status } = await this.#ring.call(at, 'POST', PATH, { body, timeoutMs: 40_000 });
    if (status === 201) this.#acknowledged.push(name);
    return status;
  }

  async #writeLarge(at: RingNode, i: number, name = `large-${i % LARGE_COUNT}`): Promise<number> {
    const data = { filler: 'x'.repeat(LARGE_BYTES), i: String(i) };
    const body = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name }, data };
    const { status } = await this.#ring.call(at, 'PUT', `${PATH}/${name}`, { body, timeoutMs: 40_000 });
    return status === 404 ? (await this.#ring.call(at, 'POST', PATH, { body, timeoutMs: 40_000 })).status : status;
  }

  async #fillOne(): Promise<Pick<Limits, 'full' | 'others'> & { victim: RingNode; free: () => void }> {
    const leader = await until('a leader', () => this.#ring.leader());
    const victim = this.#ring.nodes.find(({ name }) => name !== leader) as RingNode;
    const free = this.#ring.fillDisk(victim.name);
    const others = { asked: 0, acknowledged: 0 };
    const alarms = await until('the alarm of a full disk', async () => {
      others.asked += 1;
      const status = await this.#writeLarge(this.#ring.node(leader), others.asked);
      if (status === 200 || status === 201) others.acknowledged += 1;
      const seen = (await this.#ring.status(victim.name))?.replica.alarms;
      // Wait for the log's alarm. Before that, the node only warns that space is running low.
      return seen?.some((alarm) => alarm.startsWith('DISK_FULL: the log')) ? seen : undefined;
    });
    const get = async (path: string): Promise<number> => (await this.#ring.call(victim, 'GET', path)).status;
    const began = performance.now();
    const write = await this.#create(victim);
    const writeMs = performance.now() - began;
    const full = {
      alarms,
      write,
      writeMs,
      ready: (await this.#ring.status(victim.name))?.ready,
      read: await get(`${PATH}/small-1`),
      oldRead: await get(`${PATH}/small-1?resourceVersion=0`),
    };
    return { full, others, victim, free };
  }

  /** Fills the leader's disk as well, after the victim's disk is already full. */
  async #fillMost(freeVictim: () => void): Promise<Limits['most']> {
    const leader = await until('a leader', () => this.#ring.leader());
    const freeLeader = this.#ring.fillDisk(leader);
    let writes = true;
    const more: string[] = [];
    // Use new objects each time. A node can keep finding space for the same few objects by taking a snapshot that
    // shortens its log.
    const stuffing = (async () => {
      for (let i = 0; writes; i += 1) {
        more.push(`more-${i}`);
        await this.#writeLarge(this.#ring.node(leader), i, `more-${i}`);
      }
    })();
    // The third node may remain the leader, but cannot commit anything.
    await until('a majority without space', async () => {
      const states = await Promise.all(this.#ring.nodes.map(({ name }) => this.#ring.status(name)));
      const full = states.filter((state) =>
        state?.replica.alarms.some((alarm) => alarm.startsWith('DISK_FULL: the log')),
      );
      return full.length > 1 ? true : undefined;
    });
    const oldReads: number[] = [];
    for (const node of this.#ring.nodes)
      oldReads.push((await this.#ring.call(node, 'GET', `${PATH}/small-1?resourceVersion=0`)).status);
    const write = await this.#create(this.#ring.node(leader));
    writes = false;
    const began = performance.now();
    freeLeader();
    freeVictim();
    await until('a write when there is space', async () =>
      (await this.#create(this.#ring.node(leader))) === 201 ? true : undefined,
    );
    await this.#ring.ready(WITHIN_MS);
    const healedMs = performance.now() - began;
    await stuffing;
    for (const name of more)
      await this.#ring.call(this.#ring.node(leader), 'DELETE', `${PATH}/${name}`, { timeoutMs: 40_000 });
    return { oldReads, write, healedMs };
  }

  /** Opens a client that sends a request and never reads the response. */
  #ask(at: RingNode, path: string): Promise<TLSSocket> {
    const { authorityPem: ca, certificatePem: cert, privateKeyPem: key } = this.#ring.admin!;
    return new Promise((resolve, reject) => {
      const socket = connect({ host: '127.0.0.1', port: at.apiPort, ca, cert, key }, () => {
        socket.write(`GET ${path} HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n`);
        resolve(socket);
      });
      socket.pause();
      socket.on('error', reject);
    });
  }

  async #keepSilent(): Promise<Limits['silent']> {
    const node = this.#ring.node('n1');
    const pid = (await until('n1', () => this.#ring.status('n1'))).pid;
    const residentMb = (): number =>
      Number(/^VmRSS:\s+(\d+) kB$/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) / 1024;
    const beforeMb = residentMb();
    const endMs = performance.now() + SILENT_MS_MAX;
    const sockets: TLSSocket[] = [];
    for (let i = 0; i < READERS; i += 1) sockets.push(await this.#ask(node, PATH));
    for (let i = 0; i < WATCHERS; i += 1) sockets.push(await this.#ask(node, `${PATH}?watch=true`));
    let slowestMs = 0;
    let refused = 0;
    for (let i = 0; i < ROUNDS * LARGE_COUNT; i += 1) {
      const began = performance.now();
      if ((await this.#writeLarge(node, i)) !== 200) refused += 1;
      slowestMs = Math.max(slowestMs, performance.now() - began);
    }
    // Resident memory includes the garbage of the writes until the node collects it. What it holds for the clients stays.
    let afterMb = residentMb();
    while (afterMb - beforeMb >= SILENT_CLIENTS_MB_MAX && performance.now() < endMs) {
      await sleep(200);
      afterMb = residentMb();
    }
    for (const socket of sockets) socket.destroy();
    return { beforeMb, afterMb, slowestMs, refused };
  }

  async #lostNames(): Promise<string[]> {
    const lost: string[] = [];
    for (const node of this.#ring.nodes) {
      const { body } = await this.#ring.call(node, 'GET', PATH, { timeoutMs: 20_000 });
      const there = new Set(
        (body as { items: { metadata: { name: string } }[] }).items.map((one) => one.metadata.name),
      );
      lost.push(...this.#acknowledged.filter((name) => !there.has(name)).map((name) => `${name} on ${node.name}`));
    }
    return lost;
  }
}

async function until<T>(what: string, look: () => Promise<T | undefined>): Promise<T> {
  const endMs = performance.now() + WITHIN_MS;
  for (;;) {
    const seen = await look();
    if (seen !== undefined) return seen;
    if (performance.now() > endMs) throw new Error(`${what}: not within ${WITHIN_MS / 1000} s`);
    await sleep(100);
  }
}
