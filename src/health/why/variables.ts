/** Reads a container's environment as far as the user may, and finds values that cannot be what was meant. */
import { isApiError } from '#src/api/api-error.ts';
import type { Container } from '#src/api/objects/container.ts';
import type { ConfigMap, Secret } from '#src/api/objects/namespace.ts';
import type { ExplainerObjectReader } from './read-objects.ts';

const HOST_NAMES = /HOST|URL|URI|ADDR|SERVER|DSN|ENDPOINT/i;
const PASSWORD_NAMES = /PASSW|_PASS$|_PWD$/i;
const PASSWORDS_SHOWN = 3;
const KEYS_SHOWN = 12;

export interface ContainerVariable {
  name: string;
  /** Never show it: it may come from a Secret. */
  value: string;
  /** Where it is set, such as `Secret db, key password`; absent for a value in `env`. */
  source?: string;
}

/** Returns the variables in the order in which the kubelet sets them. They are today's, which a running container may lack. */
export async function readContainerVariables(
  { env = [], envFrom = [] }: Container,
  namespace: string,
  look: ExplainerObjectReader,
): Promise<ContainerVariable[]> {
  const read = async (kind: 'ConfigMap' | 'Secret', name: string | undefined): Promise<ContainerVariable[]> => {
    return Object.entries((await readData({ kind, namespace, name }, look)) ?? {}).map(([key, value]) => ({
      name: key,
      value: kind === 'Secret' ? atob(value) : value,
      source: `${kind} ${name}`,
    }));
  };
  const all: ContainerVariable[] = [];
  for (const { configMapRef, secretRef, prefix = '' } of envFrom) {
    const some = await (secretRef ? read('Secret', secretRef.name) : read('ConfigMap', configMapRef?.name));
    all.push(...some.map((one) => ({ ...one, name: prefix + one.name })));
  }
  for (const { name, value = '', valueFrom } of env) {
    const reference = valueFrom?.secretKeyRef ?? valueFrom?.configMapKeyRef;
    const kind = valueFrom?.secretKeyRef ? 'Secret' : 'ConfigMap';
    const found = (await read(kind, reference?.name)).find((one) => one.name === reference?.key);
    const source = reference && `${kind} ${reference.name}, key ${reference.key}`;
    all.push({ name, value: found?.value ?? value, ...(source && { source }) });
  }
  return all;
}

/** A flaw alone proves nothing, so ask only after a program has failed to connect or to log in. */
export function findFlawedVariable(all: readonly ContainerVariable[]): { flaw: string; remedy: string } | undefined {
  for (const variable of effectiveOf(all)) {
    const { value, source } = variable;
    const subject = describeVariable(variable);
    if (/^[^\n]+\n$/.test(value))
      return {
        flaw: `${subject} ends with a line break`,
        remedy: 'remove the line break, and restart its Pods; `echo` adds one before `base64`, and `echo -n` does not',
      };
    const isKnown = (other: string): boolean =>
      source === undefined && all.slice(0, all.indexOf(variable)).some((one) => one.name === other);
    if (/\$\{\w+\}/.test(value) || value.matchAll(/\$\((\w+)\)/g).some(([, other = '']) => !isKnown(other)))
      return {
        flaw: `${subject} refers to a variable that was not expanded`,
        remedy:
          'write the value itself, or use `valueFrom`; only `$(NAME)` in `env` is expanded, if NAME is set before it',
      };
  }
  return undefined;
}

/** Says which variable has the host of a log line; undefined if none has. */
export function describeHostVariable(all: readonly ContainerVariable[], line: string): string | undefined {
  const wordsOf = (text: string): string[] => text.split(/[^\w.-]+/).filter((word) => /[a-z.]/.test(word));
  const logged = new Set(wordsOf(line));
  const found = effectiveOf(all).find(
    ({ name, value }) =>
      HOST_NAMES.test(name) &&
      wordsOf(value.replace(/^.*(?:\/\/|@)/, ''))
        .slice(0, 1)
        .some((host) => logged.has(host)),
  );
  return found && `${describeVariable(found)} names that host`;
}

/** Says where the container's passwords come from; undefined if it has none that can be recognized. */
export function describePasswordVariables(all: readonly ContainerVariable[]): string | undefined {
  const found = effectiveOf(all).filter(({ name }) => PASSWORD_NAMES.test(name));
  return found.length === 0
    ? undefined
    : `check ${found.slice(0, PASSWORDS_SHOWN).map(describeVariable).join(' and ')}`;
}

/** Of several variables with one name, the last one counts. */
const effectiveOf = (all: readonly ContainerVariable[]): ContainerVariable[] => [
  ...new Map(all.map((one) => [one.name, one])).values(),
];

const describeVariable = ({ name, source }: ContainerVariable): string =>
  `its variable ${name}${source === undefined ? '' : ` (from ${source})`}`;

/** Lists the keys of the ConfigMap or Secret from which a container takes a key that it lacks, if the user may read it. */
export async function describeMissingKey(
  { env = [] }: Container,
  namespace: string,
  look: ExplainerObjectReader,
): Promise<string | undefined> {
  for (const { valueFrom } of env) {
    const { name, key = '', optional } = valueFrom?.secretKeyRef ?? valueFrom?.configMapKeyRef ?? {};
    const kind = valueFrom?.secretKeyRef ? 'Secret' : 'ConfigMap';
    const found = optional ? undefined : await readData({ kind, namespace, name }, look);
    const keys = Object.keys(found ?? {});
    if (found !== undefined && !keys.includes(key))
      return `${kind} ${name} has ${keys.length === 0 ? 'no keys' : `the keys: ${keys.slice(0, KEYS_SHOWN).join(', ')}`}`;
  }
  return undefined;
}

/** Returns undefined if the object is missing, forbidden or cannot be decrypted: the diagnosis then only has less detail. */
async function readData(
  { kind, namespace, name }: { kind: string; namespace: string; name: string | undefined },
  look: ExplainerObjectReader,
): Promise<Record<string, string> | undefined> {
  try {
    const found = name ? await look.find(kind, name, namespace) : undefined;
    return found && ((found.object as ConfigMap | Secret).data ?? {});
  } catch (error) {
    if (isApiError(error)) return undefined;
    throw error;
  }
}
