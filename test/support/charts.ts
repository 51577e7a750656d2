/** Archives of charts, as `helm package` makes them. */
import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { gzipSync } from 'node:zlib';
import { pack } from 'tar-stream';

/** Helm 4, as `test/compat/clients/prepare helm` installs it. */
export const HELM = [fileURLToPath(new URL('../../.cache/clients/helm/helm/helm', import.meta.url))].find(existsSync);

/** By their paths inside of the chart. */
export type ChartFiles = Readonly<Record<string, string | Buffer>>;

/** Reads files from one text, in which `-- PATH --` stands before each. */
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
