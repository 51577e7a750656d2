/**
 * The settings of the whole cluster, and where they are stored. Users write them into the only object of the kind Settings, which has a
 * section for each subject (test/scripts/settings-kind.ts), or into ConfigMaps of kube-system, as in earlier releases. Pure, but for reading.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { ConfigMap } from '#src/api/objects/namespace.ts';
import { CONFIG_MAPS, type ResourceRef } from '#src/api/resources.ts';
import { found, type Client } from './client.ts';

export const SETTINGS: ResourceRef = { group: 'kontiki.io', version: 'v1', resource: 'settings' };
export const SETTINGS_NAME = 'cluster';
export const SETTINGS_NAMESPACE = 'kube-system';

/** The ConfigMap of each section, and the key that has all of it as YAML there. Without one, each field has its key. */
export const SECTIONS = {
  backups: { name: 'backups', key: 'backups.yaml' },
  telemetry: { name: 'telemetry', key: 'telemetry.yaml' },
  logs: { name: 'telemetry', key: 'logs.yaml' },
  certificates: { name: 'kontiki-acme', key: undefined },
  helmRepositories: { name: 'helm-repositories', key: undefined },
} as const;

export type Section = keyof typeof SECTIONS;

export interface ClusterSettings extends KubeObject {
  spec?: Partial<Record<Section, object>> & {
    /** The API groups whose built-in definitions the cluster does without. */
    omitDefinitions?: string[];
  };
}

export interface SectionSettings {
  /** The object that they are from, for Events. */
  object: KubeObject & { apiVersion: string; kind: string };
  /** Its display name. */
  place: string;
  /** They are as in the ConfigMap of the section. */
  data: Readonly<Record<string, string>>;
  /** All of them as YAML; '' for a section whose fields have a key each. */
  text: string;
}

const ownPlace = (section: Section): string => `spec.${section} of the Settings ${SETTINGS_NAME}`;

function mapPlace(section: Section): string {
  const { name, key } = SECTIONS[section];
  return `${key === undefined ? '' : `${key} of `}the ConfigMap ${name} in ${SETTINGS_NAMESPACE}`;
}

/** Says which place counts, of a section that is set in both. */
export function whichCounts(
  section: Section,
  { own, map }: { own: ClusterSettings | undefined; map: Pick<ConfigMap, 'data'> | undefined },
): string[] {
  const { key } = SECTIONS[section];
  const isInMap = key === undefined ? map !== undefined : map?.data?.[key] !== undefined;
  return isInMap && own?.spec?.[section] !== undefined
    ? [`${ownPlace(section)} counts, and ${mapPlace(section)} does not`]
    : [];
}

/** A section of the object in the form of its ConfigMap: JSON is YAML, too. */
export function dataOf(section: Section, value: object): Record<string, string> {
  const { key } = SECTIONS[section];
  if (key !== undefined) return { [key]: JSON.stringify(value) };
  return Object.fromEntries(Object.entries(value).map(([name, one]) => [name, String(one)]));
}

/** Faults: ApiError when the object cannot be read now. */
export async function readSettingsObject(
  client: Client,
  options: { resourceVersion?: string } = {},
): Promise<ClusterSettings | undefined> {
  return hasSettingsKind(client)
    ? await found(client.get<ClusterSettings>(SETTINGS, SETTINGS_NAME, options))
    : undefined;
}

/** A cluster in which the leader has an earlier release may not have the kind yet. */
export const hasSettingsKind = (client: Client): boolean =>
  client.kinds().some(({ group, resource }) => group === SETTINGS.group && resource === SETTINGS.resource);

/**
 * Reads a section where it counts: in the object if it is set there, otherwise in its ConfigMap. Undefined if it is in neither.
 * Faults: ApiError when an object cannot be read now.
 */
export async function readSettings(
  client: Client,
  section: Section,
  options: { resourceVersion?: string } = {},
): Promise<SectionSettings | undefined> {
  const { group, version } = SETTINGS;
  const own = await readSettingsObject(client, options);
  const value = own?.spec?.[section];
  const { name, key = '' } = SECTIONS[section];
  if (value !== undefined) {
    const data = dataOf(section, value);
    const object = { ...own, apiVersion: `${group}/${version}`, kind: 'Settings' };
    return { object, place: ownPlace(section), data, text: data[key] ?? '' };
  }
  const map = await found(client.get<ConfigMap>(CONFIG_MAPS, name, { ...options, namespace: SETTINGS_NAMESPACE }));
  if (map === undefined) return undefined;
  const object = { ...map, apiVersion: 'v1', kind: 'ConfigMap' };
  return { object, place: mapPlace(section), data: map.data ?? {}, text: map.data?.[key] ?? '' };
}
