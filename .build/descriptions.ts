/**
 * Generates .cache/descriptions.json, the texts of `kubectl explain`, from the type declarations of
 * @kubernetes/client-node. .build/ensure-modules runs it when the types or the packages change, and its output is not committed.
 * Each key is a full type name, or a type name and a field joined by '.'.
 */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { fileURLToPath } from 'node:url';
import { API_TYPE_SCHEMAS } from '#src/api/facts/facts.ts';

const MODELS = fileURLToPath(new URL('../node_modules/@kubernetes/client-node/dist/gen/models/', import.meta.url));
const TARGET = fileURLToPath(new URL('../.cache/descriptions.json', import.meta.url));
const TYPE_NAMES = new Set(API_TYPE_SCHEMAS.keys());

/**
 * Returns the client-node class names to try for a type. For io.k8s.api.core.v1.Event they are CoreV1Event (used where
 * names collide) and V1Event.
 */
function candidates(typeName: string): string[] {
  const [kind = '', version = '', group = ''] = typeName.split('.').toReversed();
  const capital = (text: string): string => `${text[0]?.toUpperCase() ?? ''}${text.slice(1)}`;
  const qualified = `${capital(group)}${capital(version)}${kind}`;
  // A type that is newer than client-node must not get the texts of its namesake in meta, such as Condition.
  const isTaken = group !== 'meta' && TYPE_NAMES.has(`io.k8s.apimachinery.pkg.apis.meta.${version}.${kind}`);
  return isTaken ? [qualified] : [qualified, `${capital(version)}${kind}`];
}

function clean(comment: string): string {
  return comment
    .split('\n')
    .map((line) => line.replace(/^\s*\* ?/, '').trim())
    .join(' ')
    .replaceAll(String.raw`\'`, "'")
    .replaceAll(String.raw`\"`, '"')
    .replaceAll(/\s+/g, ' ')
    .trim();
}

function textsOf(source: string, typeName: string, texts: Record<string, string>): void {
  const ofClass = /\/\*\*((?:(?!\*\/)[\s\S])*)\*\/\s*export declare class/.exec(source)?.[1];
  if (ofClass) texts[typeName] = clean(ofClass);
  for (const match of source.matchAll(/\/\*\*((?:(?!\*\/)[\s\S])*)\*\/\s*'([^']+)'\??:/g)) {
    texts[`${typeName}.${match[2]}`] = clean(match[1] ?? '');
  }
}

const texts: Record<string, string> = {};
for (const typeName of TYPE_NAMES) {
  const file = candidates(typeName)
    .map((name) => `${MODELS}${name}.d.ts`)
    .find((path) => existsSync(path));
  if (file) textsOf(readFileSync(file, 'utf8'), typeName, texts);
}
mkdirSync(dirname(TARGET), { recursive: true });
writeFileSync(TARGET, JSON.stringify(texts));
if (Object.keys(texts).length === 0) throw new Error(`${MODELS} has no texts`);
