/**
 * Compares the copies that count as in sync with each other, because any proof (proof.ts) can have a flaw. A background
 * pass runs slowly and uses the checksums that the copies have stored. A pass for `kontiki volume verify` runs at full
 * speed and reads the data.
 *
 * A pass resyncs each region (resync.ts), so it also repairs damaged blocks and gives checksums to unverified ones. A
 * difference that no checksum decides is written to the record, and is never repaired by a guess.
 */
import {
  isVolumeVerifyPending,
  type VolumeCopyMismatch,
  type VolumeVerifyProgress,
  type VolumeVerifyResult,
} from '#src/volumes/record.ts';
import type { RegionResync, VolumeCopyPeer, VolumeWriterCore, WriterVolumeRecord } from './core.ts';
import { beginRegionResync, hasRepairedInSyncCopy } from './resync.ts';

/**
 * The pace of a background pass, which covers 4 MiB of the volume per second. For each MiB, only its checksums are
 * read and sent.
 */
const REGIONS_PER_TICK = 2;
/** The number of regions that an unthrottled pass compares concurrently. */
const CONCURRENT_REGIONS = 2;
/** The delay before the first pass, so that it does not compete with the starting Pod. */
export const FIRST_COPY_VERIFY_DELAY_MS = 10_000;
const PASS_INTERVAL_MS = 24 * 60 * 60 * 1000;
/** The number of attempts before a region counts as unreadable. It may be repaired in between. */
const ATTEMPTS_MAX = 3;

interface Pass {
  /** The `kontiki volume verify` request that this pass serves, if any. */
  readonly request: number | undefined;
  readonly peers: readonly VolumeCopyPeer[];
  /** The regions that this verification pass has not compared yet. They are taken from the end of the array. */
  readonly regions: number[];
  readonly total: number;
  /** The regions whose stored checksums differ, and whose data must therefore be compared. */
  readonly suspects: Set<number>;
  readonly failures: Map<number, number>;
  done: number;
  differing: number;
  unreadable: number;
  repaired: number;
  /**
   * For each region that differs, the node of the one copy that disagrees with the other two, or '' if there is no such
   * copy.
   */
  readonly odd: Set<string>;
}

export class VolumeCopyVerifier {
  comparedRegions = 0;
  readonly #core: VolumeWriterCore;
  #pass: Pass | undefined;
  #nextPassMs: number;
  #isHurried = false;
  /** The number of regions that a background pass may still start before the next tick. */
  #allowance = 0;
  #inFlight = 0;
  /** The number of in-sync copies at the last step. */
  #inSync = Infinity;
  /**
   * The verification results to be written to the volume record. If `mismatch` is present but undefined, the recorded
   * mismatch must be removed.
   */
  #findings: { mismatch?: VolumeCopyMismatch | undefined; verified?: VolumeVerifyResult } | undefined;

  constructor(core: VolumeWriterCore, nowMs: number) {
    this.#core = core;
    this.#nextPassMs = nowMs + FIRST_COPY_VERIFY_DELAY_MS;
  }

  get requestedProgress(): VolumeVerifyProgress | undefined {
    const pass = this.#pass;
    return pass?.request === undefined ? undefined : { done: pass.done, total: pass.total };
  }

  get isBusy(): boolean {
    return this.#isHurried || this.#findings !== undefined;
  }

  /** Starts the next verification pass now, without throttling. */
  hurry(): void {
    this.#isHurried = true;
  }

  tick(): void {
    this.#allowance = REGIONS_PER_TICK;
  }

  /** Returns the volume record with the verification results added, or undefined if it already has them all. */
  unrecorded(): WriterVolumeRecord | undefined {
    if (this.#findings === undefined) return undefined;
    const { record } = this.#core;
    const { mismatch, ...rest } = { ...record, ...this.#findings };
    const to = mismatch === undefined ? rest : { ...rest, mismatch };
    if (JSON.stringify([mismatch, to.verified]) !== JSON.stringify([record.mismatch, record.verified])) return to;
    this.#findings = undefined;
    return undefined;
  }

  step(nowMs: number): void {
    const core = this.#core;
    for (const resync of core.verified.splice(0)) this.#evaluate(resync);
    if (core.state !== 'serving' || core.closing !== undefined) return;
    const peers = [...core.peers.values()].filter(({ isWhole }) => isWhole);
    // Compare again, because a copy may have joined in place of one that differed.
    if (peers.length > this.#inSync && core.record.mismatch !== undefined) this.hurry();
    this.#inSync = peers.length;
    if (this.#pass !== undefined && !this.#isValid(this.#pass, peers)) {
      if (this.#inFlight > 0) return;
      this.#pass = undefined;
    }
    if (!peers.every((peer) => peer.link === 'here' && !core.isGone(peer) && core.hasBlockChecksums(peer))) return;
    this.#pass ??= this.#nextPass(peers, nowMs);
    if (this.#pass !== undefined) this.#continue(this.#pass, nowMs);
  }

  /** The verify request that still has to be carried out. */
  get #request(): number | undefined {
    const record = { ...this.#core.record, ...this.#findings };
    return isVolumeVerifyPending(record) ? record.verifyRequest : undefined;
  }

  /**
   * Whether a verification pass may continue. It restarts if the set of in-sync copies has changed, and a `kontiki
   * volume verify` request preempts a background pass.
   */
  #isValid(pass: Pass, peers: readonly VolumeCopyPeer[]): boolean {
    const hasSamePeers = peers.length === pass.peers.length && peers.every((peer) => pass.peers.includes(peer));
    return hasSamePeers && (pass.request !== undefined || this.#request === undefined);
  }

  #nextPass(peers: readonly VolumeCopyPeer[], nowMs: number): Pass | undefined {
    const { marks, record } = this.#core;
    const request = this.#request;
    const isDue = this.#isHurried || nowMs >= this.#nextPassMs;
    if (request === undefined && !isDue) {
      this.#isHurried = false;
      return undefined;
    }
    const written = [...marks.keys()].filter((region) => marks[region]! > 0);
    // Each writer starts at a different region, so that short-lived writers together cover the volume.
    const start = Math.floor(((record.generation * Math.SQRT2) % 1) * written.length);
    const regions = [...written.slice(start), ...written.slice(0, start)].reverse();
    return {
      request,
      peers,
      regions,
      total: regions.length,
      suspects: new Set(),
      failures: new Map(),
      done: 0,
      differing: 0,
      unreadable: 0,
      repaired: 0,
      odd: new Set(),
    };
  }

  #continue(pass: Pass, nowMs: number): void {
    const { request, regions, suspects } = pass;
    const isPaced = request === undefined && !this.#isHurried;
    while (regions.length > 0 && this.#inFlight < CONCURRENT_REGIONS && (!isPaced || this.#allowance > 0)) {
      const region = regions.at(-1)!;
      const isQuick = request === undefined && !suspects.has(region);
      if (!beginRegionResync(this.#core, { purpose: 'verification', region, isQuick }, nowMs)) return;
      regions.pop();
      this.#allowance -= 1;
      this.#inFlight += 1;
    }
    if (regions.length === 0 && this.#inFlight === 0) this.#finish(pass, nowMs);
  }

  #evaluate(resync: RegionResync): void {
    const core = this.#core;
    const pass = this.#pass!;
    const { region, isQuick, sides, failure, plan } = resync;
    this.#inFlight -= 1;
    const hasAll = pass.peers.every((one) => sides.some(({ peer }) => peer === one));
    if (failure === 'interrupted' || !hasAll) {
      pass.regions.push(region);
      return;
    }
    if (failure !== undefined || plan!.isUnreadable) {
      const failures = (pass.failures.get(region) ?? 0) + 1;
      pass.failures.set(region, failures);
      pass.suspects.add(region);
      if (failures < ATTEMPTS_MAX) pass.regions.push(region);
      else {
        pass.unreadable += 1;
        pass.done += 1;
      }
      return;
    }
    const { odd } = plan!;
    if (odd !== undefined && isQuick) {
      pass.suspects.add(region);
      pass.regions.push(region);
      return;
    }
    pass.done += 1;
    if (hasRepairedInSyncCopy(resync)) pass.repaired += 1;
    this.comparedRegions += 1;
    if (odd === undefined) return;
    pass.differing += 1;
    pass.odd.add(odd.size === 1 ? sides[[...odd][0]!]!.peer.node : '');
    // The pass may take hours, so the first difference is reported at once.
    if ({ ...core.record, ...this.#findings }.mismatch === undefined)
      this.#findings = { ...this.#findings, mismatch: mismatchIn(pass) };
  }

  #finish(pass: Pass, nowMs: number): void {
    const { request, total, differing, unreadable, repaired } = pass;
    const nodes = namesOf(pass);
    // The mismatch is cleared only if all copies took part. A copy that is currently behind may bring a difference
    // back.
    const hasAll = this.#core.record.copies.every(({ node }) => nodes.includes(node));
    const findings = { ...this.#findings };
    if (differing > 0) findings.mismatch = mismatchIn(pass);
    else if (unreadable === 0 && hasAll) findings.mismatch = undefined;
    if (request !== undefined)
      findings.verified = {
        request,
        nodes,
        regions: total - unreadable,
        unreadable,
        ...(repaired > 0 && { repaired }),
      };
    this.#findings = findings;
    this.#pass = undefined;
    this.#isHurried = false;
    this.#nextPassMs = nowMs + PASS_INTERVAL_MS;
  }
}

function mismatchIn(pass: Pass): VolumeCopyMismatch {
  const [odd = ''] = pass.odd.size === 1 ? pass.odd : [];
  return { nodes: namesOf(pass), regions: pass.differing, ...(odd !== '' && { odd }) };
}

const namesOf = ({ peers }: Pass): string[] => peers.map(({ node }) => node).toSorted();
