/**
 * Runs `kontiki` commands for a lab's tests (quick-commands.ts) in this one process instead of one process each,
 * because loading the program takes ten times as long as most commands.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { main as Main } from '#src/cli/cli.ts';
import { currentBundleFolder } from '#src/local/bundles.ts';
import type { Output } from './lab.ts';

export interface Asked {
  id: number;
  args: string[];
}
export interface Answered extends Output {
  id: number;
}

/** The output of each running command, kept separately because several may run at once. */
const printing = new AsyncLocalStorage<Output>();
for (const name of ['stdout', 'stderr'] as const) {
  const write = (chunk: string | Uint8Array, ...others: unknown[]): boolean => {
    const output = printing.getStore();
    if (output !== undefined) output[name] += typeof chunk === 'string' ? chunk : Buffer.from(chunk).toString();
    const written = others.at(-1);
    if (typeof written === 'function') (written as () => void)();
    return true;
  };
  process[name].write = write;
}

// Choose between the bundle and the sources in the same way as src/main.ts.
const folder = currentBundleFolder();
const program = folder === undefined ? '#src/cli/cli.ts' : pathToFileURL(join(folder, 'cli.js')).href;
const { main } = (await import(program)) as { main: typeof Main };

process.on('message', ({ id, args }: Asked) => {
  const output: Output = { code: 0, stdout: '', stderr: '' };
  void printing.run(output, () => main(args)).then((code) => process.send!({ ...output, id, code } satisfies Answered));
});
process.on('disconnect', () => process.exit());
process.send!('ready');
