/** The texts of `kubectl explain`, which `.build/ensure-modules` has made. */
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

/** Reads the texts at the first question. Where they are missing, everything else works. */
export function explainTexts(): (typeName: string, field: string) => string | undefined {
  let texts: Record<string, string> | undefined;
  return (typeName, field) => {
    if (!texts) {
      try {
        const file = fileURLToPath(new URL('../../.cache/descriptions.json', import.meta.url));
        texts = JSON.parse(readFileSync(file, 'utf8')) as Record<string, string>;
      } catch {
        texts = {}; // Not made on this machine.
      }
    }
    return texts[field === '' ? typeName : `${typeName}.${field}`];
  };
}
