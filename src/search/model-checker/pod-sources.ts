/** Looks up the Secrets, ConfigMaps and claims that a Pod needs, in a state of the model checker. */
import type { Pod } from '#src/api/objects/pod.ts';
import { describeMissingPodSource } from '#src/api/pod-sources.ts';
import { CLAIM_LANE, OTHER_LANE } from './objects.ts';
import type { ActorsState } from './state.ts';

/** Returns what is missing, as a clause; undefined if the Pod can start. */
export const findMissingPodSource = ({ lanes }: ActorsState, pod: Pod): string | undefined =>
  describeMissingPodSource(
    pod,
    (kind, name) =>
      lanes[kind === 'PersistentVolumeClaim' ? CLAIM_LANE : OTHER_LANE]!.store.versions.find(
        ({ slot }) =>
          slot.resource.apiVersion === 'v1' &&
          slot.kind === kind &&
          slot.name === name &&
          slot.namespace === pod.metadata.namespace,
      )?.object,
  );
