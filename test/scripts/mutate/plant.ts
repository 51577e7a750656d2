/** Applies a mutant in memory to the modules that this process loads afterwards. */
import { readFileSync } from 'node:fs';
import { registerHooks, stripTypeScriptTypes } from 'node:module';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { edited, type Mistake } from './mistakes.ts';
import { ROOT } from './scope.ts';

export function plantMistake(mistake: Mistake): void {
  const path = join(ROOT, mistake.file);
  const source = edited(stripTypeScriptTypes(readFileSync(path, 'utf8')), mistake);
  const target = pathToFileURL(path).href;
  registerHooks({
    load: (url, context, next) =>
      url === target ? { format: 'module', source, shortCircuit: true } : next(url, context),
  });
}
