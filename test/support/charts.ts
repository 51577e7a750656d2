/** Builds chart archives in the format of `helm package`. */
import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { gzipSync } from 'node:zlib';
import { pack } from 'tar-stream';

/** The path of Helm 4, as installed by `test/compat/clients/prepare helm`. */
export const HELM = [fileURLToPath(new URL('../../.cache/clients/helm/helm/helm', import.meta.url))].find(existsSync);

/** The files of a chart, keyed by their path inside the chart. */
export type ChartFiles = Readonly<Record<string, string | Buffer>>;

/** Splits one text into files, each introduced by a line `-- PATH --`. */
export function filesOf(text: string): ChartFiles {
  const parts = text.split(/^-- (.+) --\n/m).slice(1);
  return Object.fromEntries(parts.flatMap((path, at) => (at % 2 === 0 ? [[path, parts[at + 1] ?? '']] : [])));
}

export async function archiveOf(name: string, files: ChartFiles): Promise<Buffer> {
  const tar = pack();
  for (const [path, text] of Object.entries(files)) tar.entry({ name: `${name}/${path}` }, text);
  tar.finalize();
  const chunks: Uint8Array[] = [];
  for await (const chunk of tar as AsyncIterable<Uint8Array>) chunks.push(chunk);
  return gzipSync(Buffer.concat(chunks));
}
