/** `kontiki lab schema`: prints the JSON schema of experiments, which .build/generators/experiment-schema.ts generates. */
import { readFile } from 'node:fs/promises';
import { readFlags } from '../usage.ts';

export const EXPERIMENT_SCHEMA_FILE = new URL('../../../cluster-config/experiments/schema.json', import.meta.url);

export async function labSchemaCommand(args: string[]): Promise<number> {
  readFlags(args, {});
  console.log((await readFile(EXPERIMENT_SCHEMA_FILE, 'utf8')).trimEnd());
  return 0;
}
