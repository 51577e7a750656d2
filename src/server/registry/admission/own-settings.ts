/**
 * Validates cluster-wide settings when they are written, so that the writer sees the error. An existing error does not
 * block other changes. Writing settings where they have no effect produces a warning.
 */
import { deepEqual } from '#src/api/object.ts';
import type { ConfigMap } from '#src/api/objects/namespace.ts';
import { invalidObjectError } from '#src/api/validation.ts';
import { ValidationCauses } from '#src/api/validation/causes.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import {
  sectionAsConfigMapData,
  CLUSTER_SETTINGS_SECTIONS,
  CLUSTER_SETTINGS_RESOURCE,
  CLUSTER_SETTINGS_NAME,
  CLUSTER_SETTINGS_NAMESPACE,
  type ClusterSettings,
  type SettingsSection,
  describeSettingsPrecedence,
} from '#src/client/cluster-settings.ts';
import type { SettingsValidators } from '../config.ts';
import { requireBuiltInKind, type AdmissionPlugin, type AdmissionAttributes } from './attributes.ts';

const CONFIG_MAPS = requireBuiltInKind('', 'v1', 'configmaps');
const ALL = Object.keys(CLUSTER_SETTINGS_SECTIONS) as SettingsSection[];

export const clusterSettingsPlugin: AdmissionPlugin = {
  name: 'OwnSettings',
  validate(attributes) {
    const { kind, namespace, name } = attributes;
    const causes = new ValidationCauses();
    if (kind.group === CLUSTER_SETTINGS_RESOURCE.group && kind.resource === CLUSTER_SETTINGS_RESOURCE.resource)
      validateObject(attributes, causes);
    else if (kind.group === '' && kind.resource === 'configmaps' && namespace === CLUSTER_SETTINGS_NAMESPACE)
      validateMap(attributes, causes);
    if (causes.list.length > 0) throw invalidObjectError(kind, name, causes.list);
    return undefined;
  },
};

function validateObject(
  { core, view, name, object, old, warnings }: AdmissionAttributes,
  causes: ValidationCauses,
): void {
  if (object === undefined) return;
  const own = object as ClusterSettings;
  const before = (old as ClusterSettings | undefined)?.spec;
  if (name !== CLUSTER_SETTINGS_NAME)
    causes.invalid(
      'metadata.name',
      name,
      `there is only '${CLUSTER_SETTINGS_NAME}': 'kubectl edit settings ${CLUSTER_SETTINGS_NAME}'`,
    );
  for (const section of ALL) {
    const value = own.spec?.[section];
    if (deepEqual(value, before?.[section])) continue;
    if (value === undefined)
      warnings.push(`spec.${section} is no longer set: 'kubectl apply' removes what is no longer in its file`);
    else {
      const map = CLUSTER_SETTINGS_SECTIONS[section].name;
      for (const { why } of mistakesIn(core.settingsChecks?.[map], sectionAsConfigMapData(section, value)))
        causes.invalidTogether(`spec.${section}`, why);
      const stored = core.objectCache.one(view, CONFIG_MAPS, CLUSTER_SETTINGS_NAMESPACE, map) as ConfigMap | undefined;
      warnings.push(...describeSettingsPrecedence(section, { own, map: stored }));
    }
  }
}

function validateMap({ core, view, name, object, old, warnings }: AdmissionAttributes, causes: ValidationCauses): void {
  const checks = core.settingsChecks?.[name];
  if (checks === undefined || object === undefined) return;
  const map = object as ConfigMap;
  for (const { key, why } of mistakesIn(checks, map.data, (old as ConfigMap | undefined)?.data))
    causes.invalidTogether(key === undefined ? 'data' : `data[${key}]`, why);
  const kind = core.kinds.find(CLUSTER_SETTINGS_RESOURCE);
  const own =
    kind && (core.objectCache.one(view, kind, undefined, CLUSTER_SETTINGS_NAME) as ClusterSettings | undefined);
  for (const section of ALL)
    if (CLUSTER_SETTINGS_SECTIONS[section].name === name)
      warnings.push(...describeSettingsPrecedence(section, { own, map }));
}

/**
 * Returns the validation errors in the changed data, each with its key. An error has no key if the validator checks the
 * data as a whole.
 */
function mistakesIn(
  checks: SettingsValidators[string] | undefined,
  data: Readonly<Record<string, string>> = {},
  before?: Readonly<Record<string, string>>,
): { key?: string; why: string }[] {
  if (checks === undefined) return [];
  if (typeof checks === 'function') return deepEqual(data, before) ? [] : whyNot(() => checks(data));
  return Object.entries(checks).flatMap(([key, check]) => {
    const text = data[key];
    if (text === undefined || text === before?.[key]) return [];
    return whyNot(() => check(text)).map((mistake) => ({ key, ...mistake }));
  });
}

function whyNot(check: () => unknown): { why: string }[] {
  try {
    check();
    return [];
  } catch (error) {
    return [{ why: errorMessageOf(error) }];
  }
}
