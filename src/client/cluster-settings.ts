/**
 * The cluster-wide settings and where they are stored. Users write them into the single Settings object, which has one
 * section per subject (.build/generators/settings-kind.ts), or into ConfigMaps in kube-system, as in earlier releases. Pure,
 * except for the functions that read the objects.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { ConfigMap } from '#src/api/objects/namespace.ts';
import { CONFIG_MAPS, type ResourceRef } from '#src/api/resources.ts';
import { found, type Client } from './client.ts';

export const CLUSTER_SETTINGS_RESOURCE: ResourceRef = { group: 'kontiki.io', version: 'v1', resource: 'settings' };
export const CLUSTER_SETTINGS_NAME = 'cluster';
export const CLUSTER_SETTINGS_NAMESPACE = 'kube-system';

/**
 * Each section's ConfigMap, and the key that holds the whole section as YAML. If there is no such key, each field has
 * its own key.
 */
export const CLUSTER_SETTINGS_SECTIONS = {
  backups: { name: 'backups', key: 'backups.yaml' },
  telemetry: { name: 'telemetry', key: 'telemetry.yaml' },
  logs: { name: 'telemetry', key: 'logs.yaml' },
  certificates: { name: 'kontiki-acme', key: undefined },
  helmRepositories: { name: 'helm-repositories', key: undefined },
} as const;

export type SettingsSection = keyof typeof CLUSTER_SETTINGS_SECTIONS;

export interface ClusterSettings extends KubeObject {
  spec?: Partial<Record<SettingsSection, object>> & {
    /** The API groups whose built-in CustomResourceDefinitions the cluster omits. */
    omitDefinitions?: string[];
  };
}

export interface LoadedSettingsSection {
  /** The object that the settings were read from, for Events. */
  object: KubeObject & { apiVersion: string; kind: string };
  /** A description of where the settings are stored, for messages. */
  place: string;
  /** The settings in the form of the section's ConfigMap data. */
  data: Readonly<Record<string, string>>;
  /** The whole section as YAML; '' for a section that stores each field under its own key. */
  text: string;
}

const ownPlace = (section: SettingsSection): string => `spec.${section} of the Settings ${CLUSTER_SETTINGS_NAME}`;

function mapPlace(section: SettingsSection): string {
  const { name, key } = CLUSTER_SETTINGS_SECTIONS[section];
  return `${key === undefined ? '' : `${key} of `}the ConfigMap ${name} in ${CLUSTER_SETTINGS_NAMESPACE}`;
}

/**
 * Returns a message that says which location takes effect if a section is set in both the Settings object and its
 * ConfigMap.
 */
export function describeSettingsPrecedence(
  section: SettingsSection,
  { own, map }: { own: ClusterSettings | undefined; map: Pick<ConfigMap, 'data'> | undefined },
): string[] {
  const { key } = CLUSTER_SETTINGS_SECTIONS[section];
  const isInMap = key === undefined ? map !== undefined : map?.data?.[key] !== undefined;
  return isInMap && own?.spec?.[section] !== undefined
    ? [`${ownPlace(section)} counts, and ${mapPlace(section)} does not`]
    : [];
}

/** Converts a section of the Settings object to the form of its ConfigMap's data. JSON is valid YAML. */
export function sectionAsConfigMapData(section: SettingsSection, value: object): Record<string, string> {
  const { key } = CLUSTER_SETTINGS_SECTIONS[section];
  if (key !== undefined) return { [key]: JSON.stringify(value) };
  return Object.fromEntries(Object.entries(value).map(([name, one]) => [name, String(one)]));
}

/** Reads the Settings object, if it exists. @throws ApiError if it cannot be read now. */
export async function readSettingsObject(
  client: Client,
  options: { resourceVersion?: string } = {},
): Promise<ClusterSettings | undefined> {
  return hasSettingsKind(client)
    ? await found(client.get<ClusterSettings>(CLUSTER_SETTINGS_RESOURCE, CLUSTER_SETTINGS_NAME, options))
    : undefined;
}

/** Whether the Settings kind is served. A cluster whose leader runs an earlier release may not have it yet. */
export const hasSettingsKind = (client: Client): boolean =>
  client
    .kinds()
    .some(
      ({ group, resource }) =>
        group === CLUSTER_SETTINGS_RESOURCE.group && resource === CLUSTER_SETTINGS_RESOURCE.resource,
    );

/**
 * Reads a section from the Settings object if it is set there, and otherwise from its ConfigMap. Returns undefined if
 * it is in neither.
 * @throws ApiError if an object cannot be read now.
 */
export async function readClusterSettingsSection(
  client: Client,
  section: SettingsSection,
  options: { resourceVersion?: string } = {},
): Promise<LoadedSettingsSection | undefined> {
  const { group, version } = CLUSTER_SETTINGS_RESOURCE;
  const own = await readSettingsObject(client, options);
  const value = own?.spec?.[section];
  const { name, key = '' } = CLUSTER_SETTINGS_SECTIONS[section];
  if (value !== undefined) {
    const data = sectionAsConfigMapData(section, value);
    const object = { ...own, apiVersion: `${group}/${version}`, kind: 'Settings' };
    return { object, place: ownPlace(section), data, text: data[key] ?? '' };
  }
  const map = await found(
    client.get<ConfigMap>(CONFIG_MAPS, name, { ...options, namespace: CLUSTER_SETTINGS_NAMESPACE }),
  );
  if (map === undefined) return undefined;
  const object = { ...map, apiVersion: 'v1', kind: 'ConfigMap' };
  return { object, place: mapPlace(section), data: map.data ?? {}, text: map.data?.[key] ?? '' };
}
