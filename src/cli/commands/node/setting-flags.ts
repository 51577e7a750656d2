/** The flags that give a node setting. Their rows in the table of settings define them. */
import { assert } from '#src/base/errors.ts';
import { flattenSettingRows } from '#src/node/settings/setting-row.ts';
import { NODE_SETTING_ROWS } from '#src/node/settings/setting-table.ts';
import { type FlagDefinition, type ParsedFlags, readChoiceFlag, readIntegerFlag, readTextFlag } from '../../usage.ts';

const SETTINGS_BY_FLAG = new Map(
  flattenSettingRows(NODE_SETTING_ROWS).flatMap(([path, { flag, check }]) =>
    flag === undefined ? [] : [[flag.name, { path, flag, check }] as const],
  ),
);

/** Returns the definitions of these flags, for the flag table of a command. */
export function settingFlags<Name extends string>(...names: Name[]): Record<Name, FlagDefinition> {
  const entries = names.map((name) => {
    const setting = SETTINGS_BY_FLAG.get(name);
    assert(setting !== undefined, 'no setting has the flag --%', name);
    const { name: _name, ...flag } = setting.flag;
    const { choices } = setting.check;
    return [name, { type: 'string', ...flag, ...(choices && { choices }) }];
  });
  return Object.fromEntries(entries) as Record<Name, FlagDefinition>;
}

/**
 * Returns the settings that the given flags stand for, in the form of a settings file.
 * @throws UsageError for an invalid number or choice; other values are validated with the settings.
 */
export function readSettingFlags(flags: ParsedFlags): Record<string, unknown> {
  const settings: Record<string, unknown> = {};
  for (const [name, { path, check }] of SETTINGS_BY_FLAG) {
    if (flags.values[name] === undefined) continue;
    const keys = path.split('.');
    const key = keys.pop()!;
    const section = keys.reduce((outer, one) => (outer[one] ??= {}) as Record<string, unknown>, settings);
    if (check.range) section[key] = readIntegerFlag(flags, name, 0, check.range);
    else if (check.choices) section[key] = readChoiceFlag(flags, name, '', check.choices);
    else section[key] = readTextFlag(flags, name, '');
  }
  return settings;
}
