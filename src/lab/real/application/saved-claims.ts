/** Saves the files of an application's claims before its cluster is removed, so that a failure can be examined. */
import { createWriteStream } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import type { Pod } from '#src/api/objects/pod.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { LabApiConnection } from '../api-connection.ts';

/** The limits for all claims of one run together. */
const SAVED_BYTES_MAX = 1024 ** 3;
const SAVING_MS = 120_000;

/**
 * Writes `POD.VOLUME.tar` into `folder` for each claim of `pods`, which are named as `NAMESPACE/NAME`. Returns the names
 * of the files, and a message for each claim that could not be saved.
 */
export async function saveClaimFiles(
  api: LabApiConnection,
  { pods, folder }: { pods: ReadonlySet<string>; folder: string },
): Promise<{ files: string[]; failures: string[] }> {
  const signal = AbortSignal.timeout(SAVING_MS);
  const saved = { files: [] as string[], failures: [] as string[] };
  let bytes = 0;
  async function* withinLimit(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
    for await (const chunk of chunks) {
      bytes += chunk.length;
      if (bytes > SAVED_BYTES_MAX) throw new Error('the claims have more than 1 GiB');
      yield chunk;
    }
  }
  const { items } = await api.require<{ items: Pod[] }>('GET', '/api/v1/pods');
  for (const { metadata, spec } of items.filter(({ metadata: { namespace, name } }) =>
    pods.has(`${namespace}/${name}`),
  ))
    for (const { name: volume } of (spec?.volumes ?? []).filter((one) => one.persistentVolumeClaim ?? one.ephemeral)) {
      const file = `${metadata.namespace === 'default' ? '' : `${metadata.namespace}.`}${metadata.name}.${volume}.tar`;
      try {
        const body = JSON.stringify({ namespace: metadata.namespace, pod: metadata.name, volume });
        const answer = await api.open({ method: 'POST', path: '/cluster/v1/faults/files', body, signal });
        if (answer.statusCode !== 200)
          throw new Error((JSON.parse(await text(answer)) as { message?: string }).message);
        await pipeline(answer, withinLimit, createWriteStream(join(folder, file), { mode: 0o600 }));
        saved.files.push(file);
      } catch (error) {
        await rm(join(folder, file), { force: true });
        saved.failures.push(`${file} is not saved: ${errorMessageOf(error)}`);
      }
    }
  return saved;
}
