/** Judges how full the volume of a claim is, as the kubelet of a Pod that mounts it measures. */
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import type { ExplanationSources, ObjectDiagnosis } from './finding.ts';
import { failure, warning } from './problem.ts';
import { type Wording, words } from './wording.ts';

const MIB = 1024 * 1024;
/** The free part below which the alert VolumeIsNearlyFull fires, too. */
const NEARLY_FULL_PART = 0.1;
/** A volume is full when it has less than this part free, and less than this many bytes. */
const FULL = { part: 0.02, bytes: 64 * MIB };
const REMEDY =
  'raise `spec.resources.requests.storage` if its StorageClass allows expansion, or delete files that the program does not need';

/** Returns undefined if no Pod has the volume mounted, or its node does not answer. */
export async function explainVolumeSpace(
  { metadata }: PersistentVolumeClaim,
  users: readonly Pod[],
  { observe, nowMs }: ExplanationSources,
): Promise<Partial<ObjectDiagnosis> | undefined> {
  const mounting = users.filter((pod) => pod.spec?.nodeName && !isPodTerminal(pod));
  const pod = mounting.find(({ status }) => status?.phase === 'Running') ?? mounting[0];
  const seen = pod && (await observe?.pod(pod, { claims: true }));
  const space = seen?.claims?.find(({ claim }) => claim === metadata.name);
  if (space === undefined || space.bytes === 0) return undefined;
  const { bytes, availableBytes, inodes, inodesFree } = space;
  const free = words`${Math.floor(availableBytes / MIB)} of ${Math.round(bytes / MIB)} MiB are free`;
  const evidence = [{ atMs: nowMs, text: `${free.full}, on node ${pod?.spec?.nodeName}` }];
  const full = (cause: Wording): Partial<ObjectDiagnosis> => ({
    state: 'Bound, and full',
    waitsFor: 'free space',
    remedy: REMEDY,
    problem: failure('VolumeFull', cause, { evidence, isAgeUnknown: true }),
  });
  if (availableBytes < Math.min(bytes * FULL.part, FULL.bytes)) return full(words`its volume is full: ${free}`);
  if (inodes > 0 && inodesFree === 0) return full(words`its volume is full: all of its ${inodes} inodes are used`);
  const isExcluded = metadata.labels?.['excluded_from_alerts'] === 'true';
  if (isExcluded || availableBytes >= bytes * NEARLY_FULL_PART) return { evidence };
  return {
    remedy: REMEDY,
    problem: warning('NearlyFull', words`its volume is nearly full: ${free}`, { evidence, isAgeUnknown: true }),
  };
}
