/** The descriptions for `kubectl explain`, which `.build/ensure-modules` generates. */
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

/** Returns a lookup that loads the descriptions on first use. If they are missing, everything else still works. */
export function createFieldDescriptionLookup(): (typeName: string, field: string) => string | undefined {
  let texts: Record<string, string> | undefined;
  return (typeName, field) => {
    if (!texts) {
      try {
        const file = fileURLToPath(new URL('../../.cache/descriptions.json', import.meta.url));
        texts = JSON.parse(readFileSync(file, 'utf8')) as Record<string, string>;
      } catch {
        texts = {}; // The descriptions were not generated on this machine.
      }
    }
    return texts[field === '' ? typeName : `${typeName}.${field}`];
  };
}
