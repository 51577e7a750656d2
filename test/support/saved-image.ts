/** An image for two processors, as `docker save` writes it with the containerd image store. */
import { hash } from 'node:crypto';
import { buildTarArchive, type TarEntry } from '#src/drivers/engines/tar.ts';

export const OWN_ARCHITECTURE = process.arch === 'x64' ? 'amd64' : 'arm64';
export const OTHER_ARCHITECTURE = process.arch === 'x64' ? 'arm64' : 'amd64';

/** manifest.json names the other platform, and the index both. `flaw` concerns the layer for this machine. */
export async function savedOnOtherPlatform(name: string, flaw?: 'omitted' | 'damaged'): Promise<Buffer> {
  const files: TarEntry[] = [];
  const json = (value: unknown): Buffer => Buffer.from(JSON.stringify(value));
  const file = (path: string, content: Buffer): void => void files.push({ path, type: 'file', content });
  const blob = (content: Buffer, isStored = true) => {
    const hex = hash('sha256', content);
    if (isStored) file(`blobs/sha256/${hex}`, content);
    return { digest: `sha256:${hex}`, path: `blobs/sha256/${hex}` };
  };
  const images = [];
  for (const architecture of [OTHER_ARCHITECTURE, OWN_ARCHITECTURE]) {
    const own = architecture === OWN_ARCHITECTURE ? flaw : undefined;
    const tar = await buildTarArchive([{ path: 'built-for', type: 'file', content: json([name, architecture]) }]);
    const layer = blob(tar, own !== 'omitted');
    // The file's content begins after a header of 512 bytes.
    if (own === 'damaged') tar.fill('x', 512, 513);
    const config = blob(json({ architecture, os: 'linux', rootfs: { type: 'layers', diff_ids: [layer.digest] } }));
    const manifest = { ...blob(json({ config, layers: [layer] })), platform: { architecture } };
    images.push({ manifest, Config: config.path, Layers: [layer.path] });
  }
  file('index.json', json({ manifests: [blob(json({ manifests: images.map(({ manifest }) => manifest) }))] }));
  file('manifest.json', json([{ Config: images[0]!.Config, RepoTags: [name], Layers: images[0]!.Layers }]));
  return await buildTarArchive(files);
}
