/** Writes the JSON schema that `kontiki lab schema` prints: `npm run generate`. */
import { writeFileSync } from 'node:fs';
import { EXPERIMENT_SCHEMA_FILE } from '#src/cli/lab/schema.ts';
import { generateExperimentSchema } from '#test/support/experiment-schema.ts';

writeFileSync(EXPERIMENT_SCHEMA_FILE, `${JSON.stringify(generateExperimentSchema())}\n`);
