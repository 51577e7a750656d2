/**
 * The faults that a node of an experiment suffers: a file in its data directory, read many times a second. Each fault ends by
 * itself at a given moment, so none is left when the process that wrote them is gone.
 */
import { appendFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

export const LEASES = 'experiment-faults.json';
/** In the same place: the ids of those that the node has felt, a line each. */
export const FELT = 'experiment-felt';
const LOOK_MS = 20;
/** No lease is longer: an experiment renews it, or it is over. */
export const LEASE_MS_MAX = 120_000;

export interface Lease {
  /** The id of the fault that it belongs to; undefined: no report is wanted whether it was felt. */
  id?: number;
  /** Names of src/lab/faults.ts. */
  kind: 'mute' | 'slow-link' | 'lossy-link' | 'pause' | 'slow-disk' | 'hung-disk' | 'full-disk';
  /** The end of the fault, by the wall clock. */
  untilMs: number;
  /** Links only: the peer that gets nothing, or gets it late or with losses; undefined: all. */
  to?: string;
  /** ms, or a chance. */
  amount?: number;
}

export class Leases {
  readonly #data: string;
  #leases: Lease[] = [];
  #text = '';
  readonly #felt = new Set<number>();

  constructor(data: string) {
    this.#data = data;
    setInterval(() => this.#look(), LOOK_MS).unref();
  }

  /** Finding a fault counts as suffering it. */
  find(kind: Lease['kind'], to?: string): Lease | undefined {
    const nowMs = Date.now();
    const found = this.#leases.find(
      (one) => one.kind === kind && one.untilMs > nowMs && (one.to === undefined || to === undefined || one.to === to),
    );
    if (found?.id !== undefined) this.#note(found.id);
    return found;
  }

  #note(id: number): void {
    if (this.#felt.has(id)) return;
    this.#felt.add(id);
    try {
      appendFileSync(join(this.#data, FELT), `${id}\n`);
    } catch {
      // The experiment is being removed, and needs no report.
    }
  }

  #look(): void {
    let text = '';
    try {
      text = readFileSync(join(this.#data, LEASES), 'utf8');
    } catch {
      // No file: no faults.
    }
    if (text !== this.#text) {
      this.#text = text;
      this.#leases = leasesIn(text);
    }
    const pause = this.find('pause');
    // Like SIGSTOP, but the process wakes up by itself.
    if (pause !== undefined)
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, Math.max(1, pause.untilMs - Date.now()));
  }
}

/** A file that is half written is read again at the next look. */
function leasesIn(text: string): Lease[] {
  try {
    const found = JSON.parse(text) as Lease[];
    const latestMs = Date.now() + LEASE_MS_MAX;
    return Array.isArray(found) ? found.map((one) => ({ ...one, untilMs: Math.min(one.untilMs, latestMs) })) : [];
  } catch {
    return [];
  }
}
