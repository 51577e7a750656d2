/** Validators for individual setting values. Each error names the field, the value and what is expected. */
import { isRecord } from '#src/base/is-record.ts';
import { Fault } from '#src/base/fault.ts';

/** A setting whose value cannot be used. */
export class InvalidSettingFault extends Fault {
  /** The setting's path, such as `join.tokenFile`. */
  readonly field: string;

  constructor({ field, value }: { field: string; value: unknown }, why: string, cause?: unknown) {
    super('CONFIG_INVALID', `setting '${field}' is ${JSON.stringify(value) ?? 'missing'}; ${why}`, 'never', cause);
    this.field = field;
  }
}

export function throwInvalidSetting(field: string, value: unknown, want: string): never {
  throw new InvalidSettingFault({ field, value }, `it must be ${want}`);
}

export function requireMappingSetting(value: unknown, field: string): Record<string, unknown> {
  if (!isRecord(value)) throwInvalidSetting(field, value, 'a mapping');
  return value as Record<string, unknown>;
}

export function requireTextSetting(value: unknown, field: string): string {
  if (typeof value !== 'string' || value === '') throwInvalidSetting(field, value, 'text');
  return value;
}

export function requireIntegerSetting(value: unknown, field: string, min: number, max: number): number {
  if (typeof value !== 'number' || !Number.isInteger(value) || value < min || value > max) {
    throwInvalidSetting(field, value, `a whole number from ${min} to ${max}`);
  }
  return value;
}

/**
 * Rejects keys that are not in `names`. `files` are settings that name a file, which has already been read; they are
 * listed in the error too.
 */
export function rejectUnknownSettings(
  value: Record<string, unknown>,
  field: string,
  names: string[],
  files: string[] = [],
): void {
  for (const name of Object.keys(value)) {
    if (names.includes(name)) continue;
    const all = [...names, ...files].join(', ');
    throwInvalidSetting(field === '' ? name : `${field}.${name}`, value[name], `left out; known settings here: ${all}`);
  }
}

export function requireEnumSetting<T extends string>(value: unknown, field: string, choices: readonly T[]): T {
  if (!choices.includes(value as T)) throwInvalidSetting(field, value, `one of ${choices.join(', ')}`);
  return value as T;
}
