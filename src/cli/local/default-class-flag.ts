/** `kontiki up --default-class`: chooses the StorageClass of claims that name none, in a new or an existing cluster. */
import { isDefaultStorageClass } from '#src/api/default-class.ts';
import type { StorageClass } from '#src/api/objects/storage.ts';
import { BETA_DEFAULT_CLASS_ANNOTATION, DEFAULT_STORAGE_CLASS_ANNOTATION } from '#src/api/well-known.ts';
import { type ParsedFlags, readChoiceFlag, UsageError } from '../usage.ts';
import { requestWithFailover } from '#src/local/admin.ts';
import { type ClusterFileLayout, readClusterTopology } from '#src/local/layout.ts';
import { printStatusLine } from './start-lines.ts';
import { DEFAULT_CLASS_CHOICES } from './up-flags.ts';

const FLAG = 'default-class';
const CLASSES_PATH = '/apis/storage.k8s.io/v1/storageclasses';
const TIMEOUT_MS = 15_000;

/** @throws UsageError. */
export const readDefaultClassFlag = (flags: ParsedFlags): string | undefined =>
  flags.values[FLAG] === undefined ? undefined : readChoiceFlag(flags, FLAG, 'local-path', DEFAULT_CLASS_CHOICES);

/** Refuses a default whose claims would stay pending on this machine. @throws UsageError. */
export async function requireDefaultClassUsable(flags: ParsedFlags): Promise<void> {
  if (readDefaultClassFlag(flags) !== 'replicated') return;
  const { missingHere } = await import('#src/volumes/process/devices/device.ts');
  const missing = missingHere();
  if (missing !== undefined) throw new UsageError(`--${FLAG} is replicated, but ${missing}; or leave the flag out`);
}

/**
 * Marks the flag's class as the only default. The choice is kept in the StorageClasses alone, so `kubectl annotate` can
 * change it, and a start without the flag leaves it.
 * @throws UsageError, CLI_NO_ANSWER, CLI_REFUSED.
 */
export async function applyDefaultClassFlag(layout: ClusterFileLayout, flags: ParsedFlags): Promise<void> {
  const name = readDefaultClassFlag(flags);
  if (name === undefined) return;
  const send = (method: string, path: string, body?: StorageClass): Promise<unknown> =>
    requestWithFailover(layout, readClusterTopology(layout), { method, path, body, timeoutMs: TIMEOUT_MS });
  const { items } = (await send('GET', CLASSES_PATH)) as { items: StorageClass[] };
  const chosen = items.find(({ metadata }) => metadata.name === name);
  if (chosen === undefined)
    throw new UsageError(`--${FLAG} is ${name}, but the running cluster has no such StorageClass; create it first`);
  // The new default comes first, so that an interruption never leaves the cluster without one.
  for (const one of [chosen, ...items.filter((other) => other !== chosen)])
    if (isDefaultStorageClass(one) !== (one === chosen))
      await send('PUT', `${CLASSES_PATH}/${one.metadata.name}`, withDefaultMark(one, one === chosen));
  printStatusLine('✔', 'volumes', `new claims without a class get ${name}`);
}

function withDefaultMark(storageClass: StorageClass, isDefault: boolean): StorageClass {
  const { [BETA_DEFAULT_CLASS_ANNOTATION]: _beta, ...others } = storageClass.metadata.annotations ?? {};
  const annotations = { ...others, [DEFAULT_STORAGE_CLASS_ANNOTATION]: String(isDefault) };
  return { ...storageClass, metadata: { ...storageClass.metadata, annotations } };
}
