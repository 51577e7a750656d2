/** The lines of YAML in which two versions of an object differ. */
import type { JSX } from 'preact';
import { fnvText } from '#src/base/fnv1a.ts';
import { isRecord } from '#src/base/is-record.ts';
import type { DashboardKubeObject } from '../cluster/live-object.ts';
import { formatByteSize } from '../parts/amounts.ts';
import { decodeBase64Text } from './entries.ts';
import { changedLines, type DiffLine } from './lines.ts';
import { formatObjectAsYaml, withoutBookkeepingFields } from './yaml-text.ts';

/** Removes the fields that every write changes, and the status, which controllers change at any time. */
function withoutCounters({ status: _status, ...object }: DashboardKubeObject): DashboardKubeObject {
  const {
    resourceVersion: _version,
    generation: _generation,
    ...metadata
  } = object.metadata as DashboardKubeObject['metadata'] & {
    generation?: number;
  };
  return { ...object, metadata };
}

export function diffObjectsAsYaml(before: DashboardKubeObject, after: DashboardKubeObject): DiffLine[] {
  const [old, now] = shownTogether(before, after).map((object) => withoutCounters(withoutBookkeepingFields(object)));
  return changedLines(formatObjectAsYaml(old!), formatObjectAsYaml(inOrderOf(old, now) as DashboardKubeObject));
}

/**
 * Reorders the fields of `after` to match `before`. The API orders fields differently in responses to reads and to
 * writes, which is not a change.
 */
function inOrderOf(before: unknown, after: unknown): unknown {
  if (Array.isArray(before) && Array.isArray(after)) return after.map((item, at) => inOrderOf(before[at], item));
  if (!isRecord(before) || !isRecord(after)) return after;
  const names = [...Object.keys(before).filter((name) => name in after), ...Object.keys(after)];
  return Object.fromEntries([...new Set(names)].map((name) => [name, inOrderOf(before[name], after[name])]));
}

type Values = Record<string, string> | undefined;

/**
 * Prepares Secrets and ConfigMaps for the diff. Only Secret values that change are shown, as text; binary values are
 * shown by their size.
 */
function shownTogether(before: DashboardKubeObject, after: DashboardKubeObject): DashboardKubeObject[] {
  const isSecret = after.kind === 'Secret';
  // Helm's release records are not meant for users to read.
  const isRecord = String(after['type']).startsWith('helm.sh/');
  const field = isSecret ? 'data' : 'binaryData';
  if (!isSecret && after.kind !== 'ConfigMap') return [before, after];
  return [before, after].map((object, at) => {
    const own = object[field] as Values;
    const other = [after, before][at]?.[field] as Values;
    if (own === undefined) return object;
    const shown = Object.entries(own).map(([name, value]) => [
      name,
      value === other?.[name] ? '…' : shownValue(value, isRecord),
    ]);
    return { ...object, [field]: Object.fromEntries(shown) as Values };
  });
}

const shownValue = (base64: string, isRecord: boolean): string =>
  (isRecord ? undefined : decodeBase64Text(base64)) ?? `${formatByteSize((base64.length * 3) / 4)} (${markOf(base64)})`;

/** Returns a short hash (FNV-1a) that distinguishes two values of the same length. */
function markOf(text: string): string {
  return (fnvText(text) >>> 0).toString(16);
}

const MEANING: Record<DiffLine['sign'], string> = { '+': 'new', '-': 'gone', ' ': '', '…': '' };

export function DiffView({ label, lines }: { label: string; lines: readonly DiffLine[] }): JSX.Element {
  return (
    <pre class="difference" tabIndex={0} aria-label={label}>
      {lines.map(({ sign, text }, at) => (
        <span key={at} class={MEANING[sign]}>
          {sign} {text}
          {'\n'}
        </span>
      ))}
    </pre>
  );
}
