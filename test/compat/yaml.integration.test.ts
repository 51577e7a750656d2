/** Compares our reader of Kubernetes' YAML with kubectl's: sigs.k8s.io/yaml, behind its splitter of documents. */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { readYamlDocuments, YamlParseError } from '#src/base/kubernetes-yaml.ts';
import { parseStrictJson } from '#src/base/strict-json.ts';
import fc, { runs } from '#test/support/fast-check.ts';
import { needs } from '#test/support/needs.ts';
import { onPath } from '#test/support/on-path.ts';
import { yamlText } from './yaml/texts.ts';

const test = needs('Go', onPath('go') !== undefined, { serial: true });

/** The values of the documents that are not empty. The wording of a refusal is not compared. */
type Reading = unknown[] | 'refused';

const parseJson = (json: string): unknown => structuredClone(parseStrictJson(Buffer.from(json)).value);

function readInGo(texts: string[]): Reading[] {
  const output = execFileSync('go', ['run', '.'], {
    cwd: join(import.meta.dirname, 'yaml'),
    input: JSON.stringify(texts),
    maxBuffer: 2 ** 28,
  });
  return (JSON.parse(output.toString()) as { documents: string[]; error?: string }[]).map(({ documents, error }) =>
    error === undefined ? documents.map(parseJson).filter((value) => value !== null) : 'refused',
  );
}

function readHere(text: string): Reading {
  try {
    const values = readYamlDocuments(text).filter((value) => value !== null);
    return values.map((value) => parseJson(JSON.stringify(value)));
  } catch (error) {
    if (error instanceof YamlParseError) return 'refused';
    throw error;
  }
}

test('generated documents with anchors, merges and tags are read as sigs.k8s.io/yaml reads them', async (t) => {
  const texts = (await fc.sample(yamlText, { numRuns: runs(40_000) })).toSorted((a, b) => a.length - b.length);
  const theirs = readInGo(texts);
  const differences = texts
    .map((text, index) => ({ text, ours: readHere(text), theirs: theirs[index] }))
    .filter((one) => !isDeepStrictEqual(one.ours, one.theirs));
  t.deepEqual(differences.slice(0, 3), [], `${differences.length} texts differ; these are the shortest`);
  // Two readers that refuse everything agree too.
  t.true(theirs.filter((reading) => reading !== 'refused').length > texts.length / 2);
});

/** The differences that stay. docs/reference/api-server.md lists them for users. */
const DIFFERENCES: [text: string, ours: Reading, theirs: Reading][] = [
  // Go prints a key that is a fraction with the precision of 32 bits.
  ['3.14159265358979: a\n1e6: b', [{ '3.14159265358979': 'a', 1000000: 'b' }], [{ '3.1415927': 'a', '1e+06': 'b' }]],
  ['.inf: a', 'refused', [{ '.inf': 'a' }]],
  ['a: !!timestamp soon', [{ a: 'soon' }], 'refused'],
  // Go replaces each byte that is not UTF-8, and we each broken sequence.
  ['a: !!binary 4oI=', [{ a: '\uFFFD' }], [{ a: '\uFFFD\uFFFD' }]],
  // kubectl splits a text only at `---`, and reads the first document of each part.
  ['a: 1\n...\nb: 2', [{ a: 1 }, { b: 2 }], [{ a: 1 }]],
  ['...\n---\na: 1', [{ a: 1 }], 'refused'],
  ['--- {a: 1}', [{ a: 1 }], 'refused'],
  [`${'['.repeat(500)}${']'.repeat(500)}`, 'refused', [parseJson(`${'['.repeat(500)}${']'.repeat(500)}`)]],
];

test('each listed difference from sigs.k8s.io/yaml still exists', (t) => {
  const theirs = readInGo(DIFFERENCES.map(([text]) => text));
  t.deepEqual(
    DIFFERENCES.map(([text], index) => [text, readHere(text), theirs[index]]),
    DIFFERENCES,
  );
});
