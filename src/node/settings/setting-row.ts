/** What a row in the table of node settings holds, and how a section of rows is validated. Pure. */
import { KontikiError } from '#src/base/errors.ts';
import { isRecord } from '#src/base/is-record.ts';
import {
  defaultValidator,
  InvalidFieldError,
  invalidFieldError,
  objectValidator,
  optionalValidator,
  type Validator,
} from '#src/base/validators.ts';

export interface SettingRow {
  /** Its result is the setting's type in `NodeConfig`. */
  check: SettingCheck;
  /** The default, as a user would write it. A setting with neither this nor `required` is optional in `NodeConfig`. */
  default?: unknown;
  required?: true;
  /** The default for the reference, if the part that uses the setting chooses it. */
  defaultText?: string;
  /** The flag that gives the setting. `meaning` is its help text. */
  flag?: { name: string; value: string; default?: string; meaning: string };
  /** Markdown for docs/reference/node-settings.md. Sections have none, nor does the content of a file that the CLI has read. */
  doc?: string;
}
export type SettingRows = Readonly<Record<string, SettingRow>>;

/** The check of a section has the section's rows. */
export type SettingCheck<T = unknown> = Validator<T> & { rows?: SettingRows };

type Present = { default: unknown } | { required: true };
export type SettingValues<Rows extends SettingRows> = {
  [Key in keyof Rows as Rows[Key] extends Present ? Key : never]: ReturnType<Rows[Key]['check']>;
} & {
  [Key in keyof Rows as Rows[Key] extends Present ? never : Key]?: ReturnType<Rows[Key]['check']>;
};

/**
 * Returns the check of a section. `finish` has the rules that span several of its rows, and may convert the values; it
 * also gets the section as the user wrote it.
 */
export function settingSection<Rows extends SettingRows, T = SettingValues<Rows>>(
  rows: Rows,
  finish?: (values: SettingValues<Rows>, given: Record<string, unknown>) => T,
): SettingCheck<NoInfer<T>> {
  const validate = objectValidator(
    Object.fromEntries(Object.entries(rows).map(([key, row]) => [key, validatorOf(row)])),
  );
  const check: Validator<T> = (given, field) => {
    const values = validate(given, field) as SettingValues<Rows>;
    return finish === undefined ? (values as T) : finish(values, given as Record<string, unknown>);
  };
  return Object.assign(check, { rows });
}

function validatorOf(row: SettingRow): Validator {
  if (row.default !== undefined) return defaultValidator(row.check, row.default);
  return row.required ? row.check : optionalValidator(row.check);
}

/** Returns the check of a section that `false` switches off. */
export function sectionOrFalse<T>(section: SettingCheck<T>): SettingCheck<T | false> {
  const want = `false, or a mapping with ${Object.keys(section.rows ?? {}).join(', ')}`;
  const check: Validator<T | false> = (value, field) => {
    if (value !== false && !isRecord(value)) throw invalidFieldError(field, value, want);
    return value === false ? false : section(value, field);
  };
  return Object.assign(check, { rows: section.rows });
}

/** Lists the rows at all depths, each with its path, such as `api.port`. */
export function flattenSettingRows(rows: SettingRows, prefix = ''): [path: string, row: SettingRow][] {
  return Object.entries(rows).flatMap(([key, row]) => [
    [prefix + key, row],
    ...flattenSettingRows(row.check.rows ?? {}, `${prefix}${key}.`),
  ]);
}

/** A setting whose value cannot be used. */
export class InvalidSettingError extends KontikiError {
  /** The setting's path, such as `join.tokenFile`. */
  readonly field: string;

  constructor({ field, message }: InvalidFieldError, cause?: unknown) {
    super('CONFIG_INVALID', field === '' ? message : `setting ${message}`, 'never', cause);
    this.field = field;
  }
}

/** Runs the check of the setting at `path`. @throws CONFIG_INVALID. */
export function parseSetting<T>(check: Validator<T>, value: unknown, path: string): T {
  try {
    return check(value, path);
  } catch (error) {
    throw error instanceof InvalidFieldError ? new InvalidSettingError(error) : error;
  }
}
