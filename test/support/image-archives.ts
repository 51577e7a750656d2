/** Builds archives of an image with one file, in the Docker and OCI formats. */
import { hash } from 'node:crypto';
import { gzipSync } from 'node:zlib';
import { buildTarArchive, type TarEntry } from '#src/drivers/engines/tar.ts';

const digestOf = (content: Buffer): string => `sha256:${hash('sha256', content)}`;
const json = (value: unknown): Buffer => Buffer.from(JSON.stringify(value));
export const fileEntry = (path: string, content: Buffer): TarEntry => ({ path, type: 'file', content, mode: 0o644 });

export const chunked = (bytes: Buffer, size = 700): AsyncIterable<Uint8Array> =>
  ReadableStream.from(
    Array.from({ length: Math.ceil(bytes.length / size) }, (_, at) => bytes.subarray(at * size, (at + 1) * size)),
  );

export interface TinyImage {
  digest: string;
  /** Returns the archive as `docker save` writes it, with the layer behind a link. */
  docker(...names: string[]): Promise<Buffer>;
  /** Returns the archive as BuildKit writes it: an index with an attestation, and a compressed layer. */
  oci(annotations: Record<string, string>): Promise<Buffer>;
}

/** Builds a tiny image. Images with the same `text` have the same digest. */
export async function tinyImage(text: string): Promise<TinyImage> {
  const layer = await buildTarArchive([fileEntry('version', Buffer.from(text))]);
  const platform = { architecture: process.arch === 'arm64' ? 'arm64' : 'amd64', os: 'linux' };
  const config = json({
    ...platform,
    config: { Cmd: ['/version'] },
    rootfs: { type: 'layers', diff_ids: [digestOf(layer)] },
  });
  return {
    digest: digestOf(config),
    docker: (...names) =>
      buildTarArchive([
        fileEntry('a/layer.tar', layer),
        { path: 'b/layer.tar', type: 'link', target: '../a/layer.tar' },
        fileEntry('config.json', config),
        fileEntry('manifest.json', json([{ Config: 'config.json', RepoTags: names, Layers: ['b/layer.tar'] }])),
      ]),
    oci(annotations) {
      const blobs: TarEntry[] = [];
      const blob = (content: Buffer) => {
        blobs.push(fileEntry(`blobs/${digestOf(content).replace(':', '/')}`, content));
        return { digest: digestOf(content), size: content.length };
      };
      const attestation = {
        ...blob(json({ config: blob(json({})) })),
        platform: { architecture: 'unknown', os: 'unknown' },
      };
      const manifest = { ...blob(json({ config: blob(config), layers: [blob(gzipSync(layer))] })), platform };
      const index = { ...blob(json({ manifests: [attestation, manifest] })), annotations };
      return buildTarArchive([fileEntry('./index.json', json({ manifests: [index] })), ...blobs]);
    },
  };
}
