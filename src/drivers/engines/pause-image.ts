/**
 * The image of the process that holds a Pod's namespaces: a static program of 201 bytes that
 * waits for TERM or INT and reaps children. Made here, so that no registry is needed.
 */
import { hash } from 'node:crypto';
import { staticProgram } from './elf.ts';
import { tarBytes } from './tar.ts';

/** x86-64, position-dependent: rt_sigprocmask, then rt_sigtimedwait and wait4 in a loop, exit(0). */
const CODE = Buffer.from(
  'aAJAAQBIieYx/zHSaghBWmoOWA8FSI08JDH2MdJqCEFauIAAAAAPBYP4EXUZg8//SGP/MfZqAVpFMdJqPVgPBYXAf+nrz4XAeMsx/2o8WA8F',
  'base64',
);

/**
 * Builds the archive for `docker load`. By default the tag is the content's hash, so the tag alone shows whether the image is
 * present.
 */
export async function pauseImage(name?: string): Promise<{ reference: string; archive: Buffer }> {
  const layer = await tarBytes([{ path: 'pause', type: 'file', content: staticProgram(CODE), mode: 0o755 }]);
  const config = Buffer.from(
    JSON.stringify({
      architecture: 'amd64',
      os: 'linux',
      created: '1970-01-01T00:00:00Z',
      config: { Entrypoint: ['/pause'], Labels: { 'kontiki.image': 'pause' } },
      rootfs: { type: 'layers', diff_ids: [`sha256:${hash('sha256', layer)}`] },
      history: [{ created: '1970-01-01T00:00:00Z' }],
    }),
  );
  const id = hash('sha256', config);
  const reference = name ?? `kontiki/pause:${id.slice(0, 12)}`;
  const manifest = [{ Config: `${id}.json`, RepoTags: [reference], Layers: ['layer.tar'] }];
  const archive = await tarBytes([
    { path: `${id}.json`, type: 'file', content: config, mode: 0o644 },
    { path: 'layer.tar', type: 'file', content: layer, mode: 0o644 },
    { path: 'manifest.json', type: 'file', content: Buffer.from(JSON.stringify(manifest)), mode: 0o644 },
  ]);
  return { reference, archive };
}
