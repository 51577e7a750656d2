/**
 * Rebuilds the machine code that the project stores as base64: `npx node .build/generators/machine-code.ts` prints each piece.
 * Compilers differ in their output, so Debian 12's are used: `.ci/compilers DIR` unpacks them, and KONTIKI_COMPILERS names that DIR.
 */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

const ROOT = fileURLToPath(new URL('../../', import.meta.url));
export const COMPILERS = process.env['KONTIKI_COMPILERS'];

/** Runs a tool of the compiler in a temporary folder. Flags are separated by spaces. */
type Tool = (name: 'gcc-12' | 'as' | 'objcopy', flags: string, ...files: string[]) => void;

interface Recipe {
  target: 'x86_64' | 'aarch64';
  /** Builds the machine code into the file `out`. */
  build(tool: Tool, folder: string): void;
}

const FREESTANDING =
  '-nostdlib -ffreestanding -fno-stack-protector -fno-asynchronous-unwind-tables -Wl,--build-id=none';

const libatomic = (target: Recipe['target'], flags: string): Recipe => ({
  target,
  build(tool, folder) {
    writeFileSync(join(folder, 'atomic.map'), 'LIBATOMIC_1.0 { global: __atomic_compare_exchange; local: *; };');
    const linking = '-Wl,--version-script=atomic.map -Wl,-soname,libatomic.so.1 -Wl,-z,noseparate-code -s';
    tool('gcc-12', `-O2 -shared -fpic ${FREESTANDING} ${flags} ${linking} -o out`, join(ROOT, '.build/atomic.c'));
  },
});

/** The build recipes, keyed by the file that stores the result. */
const RECIPES = {
  '.build/atomic.b64': libatomic('x86_64', '-mcx16'),
  '.build/atomic-arm64.b64': libatomic('aarch64', '-mno-outline-atomics -Wl,-z,norelro'),
  'src/drivers/docker/start-gate.ts': {
    target: 'x86_64',
    build(tool) {
      const flags = '-Os -static -fno-pic -fcf-protection=none -mgeneral-regs-only -Wl,-Ttext=0x400078 -Wl,-e,begin';
      tool('gcc-12', `${flags} ${FREESTANDING} -o elf`, join(ROOT, 'src/drivers/docker/start-gate.c'));
      tool('objcopy', '-O binary -j .text elf out');
    },
  },
  'src/drivers/engines/pause-image.ts': {
    target: 'x86_64',
    build(tool) {
      tool('as', '-o elf', join(ROOT, 'src/drivers/engines/pause-amd64.s'));
      tool('objcopy', '-O binary -j .text elf out');
    },
  },
} satisfies Record<string, Recipe>;

export const MACHINE_CODE_FILES = Object.keys(RECIPES) as (keyof typeof RECIPES)[];

/** Returns the base64 text that the file should contain. */
export function rebuildMachineCode(file: keyof typeof RECIPES): string {
  if (COMPILERS === undefined) throw new Error('KONTIKI_COMPILERS is not set; see .build/generators/machine-code.ts');
  const recipe: Recipe = RECIPES[file];
  const cwd = mkdtempSync(join(tmpdir(), 'kontiki-machine-code-'));
  const env = { PATH: join(COMPILERS, 'usr/bin'), LD_LIBRARY_PATH: join(COMPILERS, 'usr/lib/x86_64-linux-gnu') };
  const tool: Tool = (name, flags, ...files) =>
    execFileSync(`${recipe.target}-linux-gnu-${name}`, [...flags.split(' '), ...files], { cwd, env });
  try {
    recipe.build(tool, cwd);
    return readFileSync(join(cwd, 'out'), 'base64');
  } finally {
    rmSync(cwd, { recursive: true });
  }
}

if (import.meta.main) for (const file of MACHINE_CODE_FILES) console.log(`${file}\n${rebuildMachineCode(file)}\n`);
