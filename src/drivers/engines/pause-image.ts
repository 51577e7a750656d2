/**
 * The pause image, whose process holds a Pod's namespaces: a static program of about 200 bytes that waits for TERM or
 * INT and reaps children. It is built here, so that no registry is needed.
 */
import { hash } from 'node:crypto';
import { type Architecture, buildStaticElf, ownArchitecture } from './elf.ts';
import { buildTarArchive } from './tar.ts';

/** The machine code of pause-amd64.s: rt_sigprocmask, then rt_sigtimedwait and wait4 in a loop, then exit(0). */
const AMD64 = Buffer.from(
  'aAJAAQBIieYx/zHSaghBWmoOWA8FSI08JDH2MdJqCEFauIAAAAAPBYP4EXUZg8//SGP/MfZqAVpFMdJqPVgPBYXAf+nrz4XAeMsx/2o8WA8F',
  'base64',
);

/** The pause program for arm64, one instruction per entry. */
const ARM64 = [
  0xd2880040, // mov x0, #0x4002 ; the set of INT, TERM and CHLD
  0xf2a00020, // movk x0, #1, lsl 16
  0xf81f0fe0, // str x0, [sp, #-16]!
  0xd2800000, // mov x0, #0
  0x910003e1, // mov x1, sp
  0xd2800002, // mov x2, #0
  0xd2800103, // mov x3, #8
  0xd28010e8, // mov x8, #135 ; rt_sigprocmask
  0xd4000001, // svc 0
  0x910003e0, // wait: mov x0, sp
  0xd2800001, // mov x1, #0
  0xd2800002, // mov x2, #0
  0xd2800103, // mov x3, #8
  0xd2801128, // mov x8, #137 ; rt_sigtimedwait
  0xd4000001, // svc 0
  0xb7ffff40, // tbnz x0, #63, wait
  0xf100441f, // cmp x0, #17 ; CHLD
  0x54000141, // b.ne exit
  0x92800000, // reap: mov x0, #-1
  0xd2800001, // mov x1, #0
  0xd2800022, // mov x2, #1 ; WNOHANG
  0xd2800003, // mov x3, #0
  0xd2802088, // mov x8, #260 ; wait4
  0xd4000001, // svc 0
  0xf100001f, // cmp x0, #0
  0x54ffff2c, // b.gt reap
  0x17ffffef, // b wait
  0xd2800000, // exit: mov x0, #0
  0xd2800ba8, // mov x8, #93 ; exit
  0xd4000001, // svc 0
];

const CODE: Record<Architecture, Buffer> = { amd64: AMD64, arm64: Buffer.from(Uint32Array.from(ARM64).buffer) };

/**
 * Builds the archive for `docker load`. By default the tag is the content's hash, so the tag alone shows whether the image is
 * present.
 */
export async function buildPauseImage(
  name?: string,
  architecture = ownArchitecture(),
): Promise<{ reference: string; archive: Buffer }> {
  const layer = await buildTarArchive([
    { path: 'pause', type: 'file', content: buildStaticElf(CODE[architecture], architecture), mode: 0o755 },
  ]);
  const config = Buffer.from(
    JSON.stringify({
      architecture,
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
  const archive = await buildTarArchive([
    { path: `${id}.json`, type: 'file', content: config, mode: 0o644 },
    { path: 'layer.tar', type: 'file', content: layer, mode: 0o644 },
    { path: 'manifest.json', type: 'file', content: Buffer.from(JSON.stringify(manifest)), mode: 0o644 },
  ]);
  return { reference, archive };
}
