/**
 * Records why the node stops a Pod or its containers, in a file with the Pod's volumes. The engine remembers only exit
 * codes, so a node that restarts during a grace period would otherwise mistake a killed container for one that has
 * finished, or run an evicted Pod again.
 */
import { type ContainerStopCause, isContainerStopCause } from '#actors/container/outcome.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { KubeletDependencies } from '../parts.ts';
import type { PodTerminationReason } from './status.ts';

const NOT_SAVED: ExpiringProblemKind = {
  part: 'kubelet',
  effect: 'If the node restarts now, it forgets why it stopped a container.',
  afterMs: 30_000,
  expiresMs: 120_000,
};

export interface ContainerStopRequest {
  containerId: string;
  cause: ContainerStopCause;
  /** A grace period that replaces the Pod's. */
  graceSeconds?: number | undefined;
}

interface Stops {
  pod?: { ending: PodTerminationReason; graceSeconds?: number | undefined };
  /** The last stop of each container, keyed by container name. */
  containers: Record<string, ContainerStopRequest>;
}

export class ContainerStopRecord {
  readonly #kubelet: KubeletDependencies;
  readonly #podUid: string;
  readonly #stops: Stops;
  #saved: Promise<void> = Promise.resolve();

  constructor(kubelet: KubeletDependencies, podUid: string) {
    this.#kubelet = kubelet;
    this.#podUid = podUid;
    this.#stops = parseStops(kubelet.podNotes.get(podUid));
    kubelet.podNotes.delete(podUid);
  }

  get pod(): Stops['pod'] {
    return this.#stops.pod;
  }

  /** Resolves when everything recorded so far is saved, or saving has failed. A stop signal waits for this. */
  get saved(): Promise<void> {
    return this.#saved;
  }

  of(name: string, containerId: string | undefined): ContainerStopRequest | undefined {
    const stop = this.#stops.containers[name];
    return containerId !== undefined && stop?.containerId === containerId ? stop : undefined;
  }

  recordContainer(name: string, stop: ContainerStopRequest): void {
    this.#stops.containers[name] = stop;
    this.#save();
  }

  recordPod(ending: PodTerminationReason, graceSeconds: number | undefined): void {
    this.#stops.pod = { ending, graceSeconds };
    this.#save();
  }

  /** Saves the record. A failure is only reported, because a full disk must not prevent the eviction that frees it. */
  #save(): void {
    const { volumes, log } = this.#kubelet;
    this.#saved = this.#saved
      .then(() => volumes.saveNote(this.#podUid, JSON.stringify(this.#stops)))
      .catch((error: unknown) =>
        log.warn(
          'failed to save the reason for stopping a container',
          { pod: this.#podUid, error: errorMessageOf(error) },
          NOT_SAVED,
        ),
      );
  }
}

/**
 * Parses the saved stop record. A file that a power cut has damaged is ignored, and so is a stop cause that only a
 * later release defines.
 */
function parseStops(text: string | undefined): Stops {
  try {
    const { pod, containers } = JSON.parse(text ?? '{"containers":{}}') as Stops;
    const known = Object.entries(containers).filter(([, stop]) => isContainerStopCause(stop.cause));
    return { ...(typeof pod?.ending.reason === 'string' && { pod }), containers: Object.fromEntries(known) };
  } catch {
    return { containers: {} };
  }
}
