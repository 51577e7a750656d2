/**
 * Reads and writes the generated sections of documentation pages. Each lies between two comments that name its script.
 */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';

const DOCS = new URL('../../docs/', import.meta.url);

function around(script: string): { file: URL; page: string; from: number; to: number } {
  const begin = `<!-- written by .build/generators/${script} -->\n\n`;
  const end = `\n<!-- until here by .build/generators/${script} -->`;
  for (const name of readdirSync(DOCS, { recursive: true, encoding: 'utf8' }).filter((one) => one.endsWith('.md'))) {
    const file = new URL(name, DOCS);
    const page = readFileSync(file, 'utf8');
    const from = page.indexOf(begin) + begin.length;
    const to = page.indexOf(end);
    if (from >= begin.length && to >= from) return { file, page, from, to };
  }
  throw new Error(`no page in docs/ has a part that begins with ${begin}`);
}

export function partOf(script: string): string {
  const { page, from, to } = around(script);
  return page.slice(from, to);
}

export function writePart(script: string, text: string): void {
  const { file, page, from, to } = around(script);
  writeFileSync(file, page.slice(0, from) + text + page.slice(to));
}
