/**
 * A single stored object that a Go client cannot decode fails that client's whole list. Every write passes through the
 * decoder, so this test uses kubectl, which has the Go types of the built-in kinds, to check what the decoder accepts.
 * The recorded Kubernetes responses do the same for CRDs.
 */
import { spawnSync } from 'node:child_process';
import { isApiError } from '#src/api/api-error.ts';
import { decodeObject } from '#src/api/decode.ts';
import { findTypeSchema, requireTypeSchema } from '#src/api/facts/facts.ts';
import { BUILT_IN_KINDS } from '#src/api/kinds.ts';
import { kubectls } from '#test/support/kubectls.ts';
import { needs } from '#test/support/needs.ts';

const TIMES = [
  ...[
    '2026-01-02T03:04:05Z',
    '2026-01-02T03:04:05,123456789+23:59',
    '0000-01-01T00:00:00Z',
    '9999-12-31T23:59:59-01:00',
  ],
  ...['2026-02-30T00:00:00Z', '2026-01-02T24:00:00Z', '2026-01-02', '2026-01-02t03:04:05z', '', 5],
];
/** Boundary and out-of-range values for each type. The first value of each list is valid. */
const EDGES: Record<string, unknown[]> = {
  string: ['a', '\u0000\ud800', 5, true],
  boolean: [true, 'true', 1],
  bytes: ['YQ==', 'YQ', 'YQ=\n=', 'YQ==YQ==', 'Y===', '-_-_', [1]],
  int32: [2 ** 31 - 1, -(2 ** 31), 2 ** 31, 1.5, '1'],
  int64: [2 ** 53 - 1, -(2 ** 53 - 1), 2 ** 63, 1e21, 1.5, '1'],
  IntOrString: ['a', 2 ** 31 - 1, 2 ** 31, 1.5, true],
  Quantity: ['1', '1e-999', '1e99999999999', '99999999Ei', '.', '-0', ' 1 ', '1ki', '', 1e21, 1e-7, true],
  Time: TIMES,
  MicroTime: TIMES,
  RawExtension: [{ a: 1 }, 'a', [null]],
  FieldsV1: [{ 'f:a': {} }, 'a', [null]],
};

/**
 * Builds an object with every field set: to this round's edge value if the decoder accepts it, and otherwise to the
 * valid value.
 */
function filled(typeName: string, round: number, above: readonly string[] = []): Record<string, unknown> {
  const members = requireTypeSchema(typeName).fields.flatMap(({ name, type, shape }): [string, unknown][] => {
    const shaped = (item: unknown) =>
      shape === 'single' ? item : shape === 'list' ? [item] : { a: shape === 'map' ? item : [item] };
    if (above.includes(type)) return [];
    if (findTypeSchema(type) !== undefined) return [[name, shaped(filled(type, round, [...above, type]))]];
    const edge = shaped(EDGES[type]![round] ?? EDGES[type]![0]);
    return [[name, isTaken(typeName, { [name]: edge }) ? edge : shaped(EDGES[type]![0])]];
  });
  return Object.fromEntries(members);
}

const decoded = (typeName: string, value: object) =>
  decodeObject(value, typeName, { fieldValidation: 'Strict' }).object;

function isTaken(typeName: string, value: object): boolean {
  try {
    decoded(typeName, value);
    return true;
  } catch (error) {
    if (isApiError(error)) return false;
    throw error;
  }
}

const kubectl = kubectls(27).at(-1)?.path;

needs('kubectl', kubectl !== undefined)(
  'kubectl can decode every value that the API server accepts, in every field of every built-in kind',
  (t) => {
    // The Go types of the other groups are not part of kubectl.
    const kinds = BUILT_IN_KINDS.filter(
      ({ group, verbs, version }) =>
        verbs.includes('update') && !/^api(extensions|registration)/.test(group) && !version.includes('alpha'),
    );
    const rounds = Math.max(...Object.values(EDGES).map(({ length }) => length));
    const objects = kinds.flatMap(({ typeName, apiVersion, kind }) =>
      Array.from({ length: rounds }, (_, round) => ({
        ...decoded(typeName, filled(typeName, round)),
        apiVersion,
        kind,
      })),
    );
    const wrong = { apiVersion: 'v1', kind: 'Pod', spec: { priority: 2 ** 31 } };
    const input = [...objects, wrong].map((object) => JSON.stringify(object)).join('\n');
    // This kubectl command decodes into the Go types without contacting a server.
    const { stderr } = spawnSync(kubectl!, ['set', 'env', '--local', '--filename', '-', '--list'], {
      input,
      encoding: 'utf8',
      env: { KUBECONFIG: '/dev/null' },
    });
    const problems = stderr
      .split('\n')
      .filter((line) => line.includes('unable to decode') && !line.includes('is registered for'));
    t.is(problems.length, 1, stderr.slice(0, 2000));
    t.regex(problems[0] ?? '', /2147483648.*spec\.priority/);
  },
);
