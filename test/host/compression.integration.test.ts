/** Counts page faults in a process with a node's malloc settings. */
import { execFileSync } from 'node:child_process';
import { GLIBC_MALLOC_SETTINGS } from '#src/local/processes.ts';
import { needs } from '#test/support/needs.ts';

const PACKS = 32;
const PACK_PAGES = 2048;
const UNPACK = `
  import { ZSTD_COMPRESSION as zstd } from '${import.meta.resolve('#src/host/compression.ts')}';
  const packed = await zstd.pack(Buffer.alloc(${PACK_PAGES} * 4096, crypto.getRandomValues(Buffer.alloc(65536))));
  const before = process.resourceUsage().minorPageFault;
  for (let pack = 0; pack < ${PACKS}; pack += 1) zstd.free(await zstd.unpack(packed, 2 ** 27));
  process.stdout.write(String(process.resourceUsage().minorPageFault - before));
`;
const { header } = process.report.getReport() as { header: object };

needs('glibc', 'glibcVersionRuntime' in header)('the packs of a restore reuse their memory', (t) => {
  const env = { ...process.env, ...GLIBC_MALLOC_SETTINGS };
  const faults = Number(execFileSync(process.execPath, ['--input-type=module', '-e', UNPACK], { env }));
  t.true(faults < (PACKS * PACK_PAGES) / 2, `${faults} page faults`);
});
