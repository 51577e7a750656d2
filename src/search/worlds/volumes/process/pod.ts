/**
 * A simulated Pod that has a volume mounted. It reads, writes and flushes, and checks each response against the values
 * that each page may hold (ledger.ts).
 */
import { VOLUME_REGION_BYTES } from '#src/volumes/replication/messages.ts';
import type { SimClaimState, VolumeProcessCluster } from './cluster.ts';
import { SIM_DISK_PAGE_BYTES } from './files.ts';
import type { SimVolumeDevice } from './kernel.ts';
import { buildNumberedPages, type SimPageWrite, writeIdOfPageBytes } from './ledger.ts';
import { SIM_VOLUMES_DIRECTORY } from './node.ts';

export const PAGES_PER_REGION = VOLUME_REGION_BYTES / SIM_DISK_PAGE_BYTES;
/** The largest request that the kernel sends, in pages. */
const PAGES_MAX = 64;
/** The size of a burst: more requests than a writer accepts at once. */
const BURST = 300;
/** The promise of the manual: a failover loses no write that is older, if the cluster was healthy until then. */
const UNSYNCED_MS_MAX = 2000;

export class SimVolumePod {
  readonly node: string;
  readonly device: SimVolumeDevice;
  /** True if a newer Pod has the volume. This Pod must then no longer change or read anything. */
  isReplaced = false;
  /**
   * True if the Pod's container engine is unreachable, so that the kubelet unmounts the volume while the Pod keeps
   * writing (src/kubelet/abandonment.ts).
   */
  isUnstoppable = false;
  flushes = 0;
  /** How often the volume process had the kernel write back this Pod's data. */
  writeBacks = 0;
  readonly #sim: VolumeProcessCluster;
  readonly #claim: SimClaimState;
  /** The value that this Pod last wrote or read, keyed by page. */
  readonly #known = new Map<number, number>();
  readonly #unflushed = new Set<SimPageWrite>();
  /** Pages with a request in flight. */
  readonly #busy = new Set<number>();
  #isStopped = false;
  #running = 0;

  constructor(
    sim: VolumeProcessCluster,
    claim: SimClaimState,
    { node, device }: { node: string; device: SimVolumeDevice },
  ) {
    this.#sim = sim;
    this.#claim = claim;
    this.node = node;
    this.device = device;
    device.writeBack = () => {
      this.writeBacks += 1;
      return this.#flush();
    };
    device.writeBackOnSchedule = () => this.#flush();
    void this.#work();
  }

  /** True if the Pod has had an I/O error that would terminate a program. */
  get hasCrashed(): boolean {
    return this.device.hasFailed || this.device.isAborted;
  }
  get isIdle(): boolean {
    return this.#running === 0;
  }

  stop(): void {
    this.#isStopped = true;
  }

  async #work(): Promise<void> {
    const sim = this.#sim;
    const { load } = sim.setup;
    await this.readAll();
    for (let round = 0; !this.#isStopped && !this.hasCrashed; round += 1) {
      // An idle Pod overwrites nothing, so a write that was lost stays lost.
      if (!this.#claim.isPaused && (load !== 'idle' || round < 3)) await this.act(round === 0 || sim.prng.chance(0.5));
      await sim.sleep(sim.prng.below(sim.prng.chance(0.6) ? 40 : 5000));
    }
  }

  /** Sends a few concurrent requests, followed by a flush if `flushes` is true. */
  async act(flushes: boolean): Promise<void> {
    const { prng } = this.#sim;
    const requests = Array.from({ length: 1 + prng.below(3) }, (_, at) => {
      const [first, count] = this.#drawRange();
      if (at > 0 && prng.chance(0.4)) return this.#read(first, count);
      return this.write(first, count, prng.chance(0.08) ? 0 : this.#sim.next());
    });
    if (prng.chance(0.7)) await Promise.all(requests);
    if (flushes && !this.#isStopped) await this.#flush();
    await Promise.all(requests);
  }

  async burst(): Promise<void> {
    await Promise.all(Array.from({ length: BURST }, (_, at) => this.write(1 + at, 1, this.#sim.next())));
  }

  #drawRange(): [first: number, count: number] {
    const { prng, setup } = this.#sim;
    const pages = this.device.bytes / SIM_DISK_PAGE_BYTES;
    const regions = pages / PAGES_PER_REGION;
    // Large volumes are used only at both ends, which keeps runs cheap.
    const region = prng.chance(0.3) ? regions - 1 : prng.below(Math.min(regions, 3));
    let first = region * PAGES_PER_REGION + this.#sim.pick([1, 2, 17, 130]);
    let count = 1 + prng.below(2);
    if (setup.load === 'hot spot' && prng.chance(0.9)) first = 1;
    else if (setup.load === 'borders' || prng.chance(0.1)) {
      first = (region + 1) * PAGES_PER_REGION - 1 - prng.below(2);
      count = 1 + prng.below(4);
    } else if (setup.load === 'large' && prng.chance(0.5)) count = this.#sim.pick([17, 20, PAGES_MAX]);
    return [first, Math.min(count, pages - first)];
  }

  /** Runs a request, unless one of its pages has another in flight. */
  async #request(first: number, count: number, work: (pages: number[]) => Promise<void>): Promise<void> {
    const pages = Array.from({ length: count }, (_, at) => first + at);
    if (this.#isStopped || this.hasCrashed || pages.some((page) => this.#busy.has(page))) return;
    for (const page of pages) this.#busy.add(page);
    this.#running += 1;
    await work(pages);
    this.#running -= 1;
    for (const page of pages) this.#busy.delete(page);
  }

  /** Writes `value` to a range of pages. The value 0 discards the pages. */
  async write(first: number, count: number, value: number): Promise<void> {
    await this.#request(first, count, async (pages) => {
      const { ledger } = this.#claim;
      const touched = pages.filter((page) => value !== 0 || ledger.possible(page).some((one) => one !== 0));
      const versions = touched.map((page) => (this.isReplaced ? { page, value } : ledger.begin(page, value)));
      const at = first * SIM_DISK_PAGE_BYTES;
      const outcome = await this.device.ask(
        value === 0
          ? { type: 'discard', at, length: count * SIM_DISK_PAGE_BYTES }
          : { type: 'write', at, data: buildNumberedPages(first, count, value) },
      );
      this.#sim.trace?.(`${this.#name} writes ${value} to ${first}+${count}: ${outcome !== undefined}`);
      if (outcome === undefined) return this.#failed('a write');
      for (const version of versions) {
        this.#known.set(version.page, value);
        this.#unflushed.add(version);
      }
      if (this.#sim.setup.writesBack === true && this.#sim.isCalm) void this.#expectDurableSoon(versions);
    });
  }

  /** Goes by the clock and the disks alone. From then on the ledger holds every later Pod to these writes. */
  async #expectDurableSoon(versions: readonly SimPageWrite[]): Promise<void> {
    const { calmPeriod } = this.#sim;
    await this.#sim.sleep(UNSYNCED_MS_MAX);
    if (!this.#sim.isCalm || this.#sim.calmPeriod !== calmPeriod || this.#isStopped) return;
    const left = versions.filter((version) => this.#unflushed.has(version));
    for (const version of left) this.#claim.ledger.flushed(version);
    this.#checkDurable(left, `has written ${UNSYNCED_MS_MAX / 1000} s ago to`);
  }

  async #read(first: number, count: number): Promise<void> {
    await this.#request(first, count, async (pages) => {
      const { ledger } = this.#claim;
      const wasReplaced = this.isReplaced;
      const data = await this.device.ask({
        type: 'read',
        at: first * SIM_DISK_PAGE_BYTES,
        length: count * SIM_DISK_PAGE_BYTES,
      });
      if (data === undefined) return this.#failed('a read');
      if (wasReplaced) this.#sim.fail('stale', `${this.#name} was replaced, and still reads`);
      for (const [at, page] of this.isReplaced ? [] : pages.entries()) {
        const value = writeIdOfPageBytes(page, data.subarray(at * SIM_DISK_PAGE_BYTES, (at + 1) * SIM_DISK_PAGE_BYTES));
        const known = this.#known.get(page);
        const possible = known === undefined ? ledger.possible(page) : [known];
        if (!possible.includes(value))
          this.#sim.fail('lost', `${this.#name} reads ${value} in page ${page}, and not ${possible.join(' or ')}`);
        if (known === undefined) ledger.found(page, value);
        this.#known.set(page, value);
      }
    });
  }

  /** Reads all pages that were ever written. */
  async readAll(): Promise<void> {
    const pages = this.#claim.ledger.pages.toSorted((a, b) => a - b);
    const reads: Promise<void>[] = [];
    if ((pages.at(-1) ?? 0) * SIM_DISK_PAGE_BYTES >= this.device.bytes && this.#sim.isCalm)
      this.#sim.fail('lost', `${this.#name} has only ${this.device.bytes} bytes`);
    for (let from = 0, to = 1; from < pages.length; from = to, to += 1) {
      while (to - from < PAGES_MAX && pages[to] === pages[from]! + to - from) to += 1;
      if (pages[to - 1]! * SIM_DISK_PAGE_BYTES < this.device.bytes) reads.push(this.#read(pages[from]!, to - from));
    }
    await Promise.all(reads);
  }

  async #flush(): Promise<boolean> {
    const versions = [...this.#unflushed];
    const wasReplaced = this.isReplaced;
    this.#running += 1;
    const outcome = await this.device.ask({ type: 'flush' });
    this.#running -= 1;
    this.#sim.trace?.(`${this.#name} flushes: ${outcome !== undefined}`);
    if (outcome === undefined) this.#failed('a flush');
    if (outcome === undefined || this.device.hasFailed) return false;
    if (wasReplaced) this.#sim.fail('stale', `${this.#name} was replaced, and its flush succeeds`);
    this.flushes += 1;
    for (const version of versions) if (this.#unflushed.delete(version)) this.#claim.ledger.flushed(version);
    if (!this.isReplaced && !this.#sim.isHarmed) this.#checkDurable(versions, 'has flushed');
    return true;
  }

  /** Checks that a power cut at this moment would leave the flushed pages on every in-sync copy. */
  #checkDurable(versions: readonly SimPageWrite[], deed: string): void {
    const { id, ledger } = this.#claim;
    const record = this.#sim.record(id);
    if (record?.writer !== this.node || record.cluster !== this.#sim.clusterId) return;
    for (const { node } of record.copies.filter(({ state }) => state === 'whole')) {
      const file = this.#sim.node(node).disk.fileAt(`${SIM_VOLUMES_DIRECTORY}/copies/${id}/data`);
      for (const { page } of file === undefined ? [] : versions) {
        const value = writeIdOfPageBytes(page, file!.durablePage(page));
        if (!ledger.possible(page).includes(value))
          this.#sim.fail('lost', `${this.#name} ${deed} page ${page}, and the disk of ${node} has ${value} there`);
      }
    }
  }

  #failed(what: string): void {
    if (this.#sim.isCalm) this.#sim.fail('answer', `${what} of ${this.#name} fails without a fault`);
  }

  get #name(): string {
    return `the Pod of ${this.#claim.id} on ${this.node}`;
  }
}
