/** Says under a measurement's pass that a few runs are little evidence for the safety of the user's own core. */
import { relative } from 'node:path';
import type { Experiment } from '#src/lab/measurement/experiment.ts';
import { BUILT_IN_CONSENSUS_CORE_NAME } from '#src/lab/real/simulation/cores.ts';
import { KONTIKI_INVOCATION } from '#src/local/self.ts';
import { quoteShellWord } from '../usage.ts';

export function adviseSearchOfCores({ variants }: Pick<Experiment, 'variants'>): string[] {
  const modules = variants.flatMap(({ core }) =>
    typeof core === 'string' && core !== BUILT_IN_CONSENSUS_CORE_NAME ? core : [],
  );
  return [...new Set(modules)].map((core) => {
    const command = `${KONTIKI_INVOCATION} sim --search --core ${quoteShellWord(relative('.', core))}`;
    return `these runs can miss a rare bug; search for one with: ${command}`;
  });
}
