/** Checks that the machine code stored as base64 equals what its source compiles to. */
import { readFileSync } from 'node:fs';
import { COMPILERS, MACHINE_CODE_FILES, rebuildMachineCode } from '../../.build/generators/machine-code.ts';
import { needs } from '#test/support/needs.ts';

/** The base64 text of a file: all of it, or the string literals in its call of `Buffer.from`. */
function storedIn(file: string): string {
  const text = readFileSync(new URL(`../../${file}`, import.meta.url), 'utf8');
  const literals = /Buffer\.from\(\s*([^;]*?)(?:\.join\(''\))?,\s*'base64'/.exec(text)?.[1];
  return (literals ?? text).replaceAll(/[^A-Za-z0-9+/=]/g, '');
}

for (const file of MACHINE_CODE_FILES)
  needs('the compilers in KONTIKI_COMPILERS (.build/generators/machine-code.ts)', COMPILERS !== undefined)(
    `the machine code in ${file} equals a fresh build of its source`,
    (t) => void t.is(storedIn(file), rebuildMachineCode(file)),
  );
