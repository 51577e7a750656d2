/**
 * Tests the cluster-wide settings: which source takes precedence, what is rejected, and what `kubectl explain` shows.
 */
import { readdirSync, readFileSync } from 'node:fs';
import test from 'ava';
import { parseAllDocuments } from 'yaml';
import type { CustomResourceDefinition } from '#src/api/custom/definition.ts';
import type { JsonSchema } from '#src/api/custom/schema.ts';
import type { KubeObject } from '#src/api/object.ts';
import { CONFIG_MAPS } from '#src/api/resources.ts';
import {
  sectionAsConfigMapData,
  readClusterSettingsSection,
  CLUSTER_SETTINGS_SECTIONS,
  CLUSTER_SETTINGS_RESOURCE,
  type SettingsSection,
} from '#src/client/cluster-settings.ts';
import { CLUSTER_SETTINGS_VALIDATORS } from '#src/node/shared-parts.ts';
import { applyDefaultManifests } from '#src/server/registry/default-objects.ts';
import { FILE, fileText, OBJECTS } from '../../.build/generators/settings-kind.ts';
import { refusal } from '#test/server/registry/admission/support.ts';
import { serverFixture, type ServerFixture } from '#test/support/server-fixture.ts';

const PLACE = { namespace: 'kube-system' };
async function lab(): Promise<ServerFixture> {
  const f = await serverFixture(undefined, { settingsChecks: CLUSTER_SETTINGS_VALIDATORS });
  await f.run(
    applyDefaultManifests(f.admin, { manifests: { read: () => [...OBJECTS], version: '1' }, isNewCluster: true }),
  );
  return f;
}

const set = (spec: Partial<Record<SettingsSection, unknown>>) => ({ type: 'merge', body: { spec } }) as const;
const mapOf = (name: string, data: Record<string, string>): KubeObject =>
  ({ apiVersion: 'v1', kind: 'ConfigMap', metadata: { name, ...PLACE }, data }) as KubeObject;

test('a section of the Settings object takes precedence, and its ConfigMap applies when it is unset', async (t) => {
  const f = await lab();
  const read = async (section: SettingsSection): Promise<unknown[]> => {
    const found = await f.run(readClusterSettingsSection(f.admin, section));
    return [found?.object.kind, found?.text || found?.data];
  };
  t.deepEqual(await read('logs'), [undefined, undefined]);
  const texts = { 'telemetry.yaml': 'ownRules: false', 'logs.yaml': "leaveOut: ['a']" };
  await f.run(f.admin.create(CONFIG_MAPS, mapOf('telemetry', texts)));
  await f.run(f.admin.create(CONFIG_MAPS, mapOf('helm-repositories', { shop: 'https://old.example' })));
  t.deepEqual(await read('helmRepositories'), ['ConfigMap', { shop: 'https://old.example' }]);
  const spec = { logs: { leaveOut: ['b'] }, helmRepositories: { shop: 'https://new.example' } };
  await f.run(f.admin.patch(CLUSTER_SETTINGS_RESOURCE, 'cluster', set(spec)));
  t.deepEqual(await read('logs'), ['Settings', '{"leaveOut":["b"]}']);
  t.deepEqual(await read('telemetry'), ['ConfigMap', 'ownRules: false']);
  t.deepEqual(await read('helmRepositories'), ['Settings', { shop: 'https://new.example' }]);
  await f.run(f.admin.patch(CLUSTER_SETTINGS_RESOURCE, 'cluster', set({ logs: null })));
  t.deepEqual(await read('logs'), ['ConfigMap', "leaveOut: ['a']"]);
});

test('a cluster without the Settings kind reads its settings from ConfigMaps', async (t) => {
  const f = await serverFixture();
  await f.run(f.admin.create(CONFIG_MAPS, mapOf('backups', { 'backups.yaml': 'keep: 3' })));
  t.is((await f.run(readClusterSettingsSection(f.admin, 'backups')))?.text, 'keep: 3');
});

const DAILY = { schedule: '@daily', directory: '/mnt' };
const ACME = { directory: 'https://ca.example/directory', agreeToTerms: true };
for (const [section, right, wrong, why] of [
  ['backups', DAILY, { ...DAILY, schedule: '@dayly' }, /'schedule' is "@dayly"; it must be five fields of cron/],
  ['backups', DAILY, { schedule: '@daily', directory: null }, /one of 'directory' and 's3' is needed/],
  ['backups', DAILY, { ...DAILY, timeZone: 'Berlin' }, /'timeZone' is "Berlin"; it must be a time zone such as Europe/],
  ['backups', DAILY, { ...DAILY, keep: 'many' }, /spec\.backups\.keep: Invalid value: "string".*integer/],
  ['telemetry', { ownRules: false }, { remoteWrite: [{ url: 'ftp://x' }] }, /'remoteWrite\[0\]\.url' is "ftp:\/\/x"/],
  [
    'logs',
    { receive: { otlp: {} } },
    { receive: { otlp: { port: 0 } } },
    /'receive\.otlp\.port' is 0; it must be a whole number from 1 to 65535/,
  ],
  [
    'certificates',
    ACME,
    { ...ACME, agreeToTerms: false },
    /agreeToTerms must be "true", after you have read the terms/,
  ],
  ['certificates', ACME, { directory: null, agreeToTerms: null }, /directory '' must be the https:\/\/ URL/],
  ['helmRepositories', { a: 'https://x.example' }, { a: 'oci://x.example' }, /'a' is 'oci:\/\/x\.example'; it must be/],
] as const)
  test(`an invalid spec.${section} of the Settings object is rejected: ${JSON.stringify(wrong)}`, async (t) => {
    const f = await lab();
    await f.run(f.admin.patch(CLUSTER_SETTINGS_RESOURCE, 'cluster', set({ [section]: right })));
    const { code, message } = await refusal(
      f,
      f.admin.patch(CLUSTER_SETTINGS_RESOURCE, 'cluster', set({ [section]: wrong })),
    );
    t.is(code, 422);
    t.regex(message, why);
    t.regex(message, new RegExp(`^Settings.kontiki.io "cluster" is invalid: spec\\.${section}`));
  });

test('the Settings examples in the docs are valid and cover every section', async (t) => {
  const f = await lab();
  const pages = new URL('../../docs/', import.meta.url);
  const shown: string[] = [];
  for (const page of readdirSync(pages, { recursive: true, encoding: 'utf8' }).filter((name) => name.endsWith('.md')))
    for (const [, yaml = ''] of readFileSync(new URL(page, pages), 'utf8').matchAll(/^```yaml\n(.*?)^```$/gms)) {
      const { spec = {} } = (parseAllDocuments(yaml)[0]?.toJS() ?? {}) as { spec?: object };
      const sections = Object.keys(spec ?? {}).filter((name) => Object.hasOwn(CLUSTER_SETTINGS_SECTIONS, name));
      if (sections.length === 0) continue;
      shown.push(...sections);
      const body = { spec };
      await f.run(
        f.admin.patch(CLUSTER_SETTINGS_RESOURCE, 'cluster', { type: 'merge', body, fieldValidation: 'Strict' }),
      );
    }
  t.deepEqual([...new Set(shown)].toSorted(), Object.keys(CLUSTER_SETTINGS_SECTIONS).toSorted());
});

test('creating a Settings object with a name other than `cluster` is rejected', async (t) => {
  const f = await lab();
  const other = { apiVersion: 'kontiki.io/v1', kind: 'Settings', metadata: { name: 'mine' }, spec: {} };
  t.regex(
    (await refusal(f, f.admin.create(CLUSTER_SETTINGS_RESOURCE, other))).message,
    /"mine": there is only 'cluster': 'kubectl edit/,
  );
});

test('the API warns about a ConfigMap that the Settings object overrides, and about removing a Settings section', async (t) => {
  const f = await lab();
  const maps = '/api/v1/namespaces/kube-system/configmaps';
  const patch = async (spec: object): Promise<string | undefined> => {
    const headers = { 'content-type': 'application/merge-patch+json' };
    const url = '/apis/kontiki.io/v1/settings/cluster';
    const answer = await f.ask({ method: 'PATCH', url, headers, body: { spec } });
    t.is(answer.status, 200, answer.text);
    return answer.headers['warning']?.toString();
  };
  t.is(await patch({ backups: DAILY }), undefined);
  const body = mapOf('backups', { 'backups.yaml': JSON.stringify(DAILY) });
  const told =
    /spec\.backups of the Settings cluster counts, and backups\.yaml of the ConfigMap backups in kube-system does not/;
  t.regex((await f.ask({ method: 'POST', url: maps, body })).headers['warning']?.toString() ?? '', told);
  t.is(await patch({ logs: {} }), undefined, 'once');
  t.regex((await patch({ backups: { ...DAILY, keep: 3 } })) ?? '', told);
  t.regex((await patch({ backups: null })) ?? '', /spec\.backups is no longer set: 'kubectl apply' removes/);
});

test('the Settings CRD manifest matches its generator; if not, run .build/generators/settings-kind.ts', (t) => {
  t.is(readFileSync(FILE, 'utf8'), fileText());
});

/** Returns the fields that a section's validation accepts, taken from its error message for an unknown field. */
function knownTo(section: SettingsSection, value: object): string[] {
  const { name, key } = CLUSTER_SETTINGS_SECTIONS[section];
  const checks = CLUSTER_SETTINGS_VALIDATORS[name];
  const data = sectionAsConfigMapData(section, value);
  try {
    if (typeof checks === 'function') checks(data);
    else checks?.[key ?? '']?.(data[key ?? ''] ?? '');
  } catch (error) {
    return /(?:known|there) are (.*)$/.exec((error as Error).message)?.[1]?.split(', ') ?? [];
  }
  return [];
}

const { versions } = (OBJECTS[0] as CustomResourceDefinition).spec;
const schemaAt = (path: string): JsonSchema | undefined =>
  path
    .split('.')
    .reduce<JsonSchema | undefined>(
      (schema, name) => (name === '[]' ? schema?.items : schema?.properties?.[name]),
      versions[0]?.schema?.openAPIV3Schema?.properties?.['spec'],
    );

const ADDRESS = 'https://x.example';
for (const [path, ...values] of [
  ['backups', { x: 1 }],
  ['backups.s3', { schedule: '@daily', s3: { x: 1 } }],
  ['telemetry', { x: 1 }],
  [
    'telemetry.alerts.[]',
    ...['webhook', 'alertmanager', 'mail'].map((kind) => ({ alerts: [{ [kind]: ADDRESS, x: 1 }] })),
  ],
  ['telemetry.remoteWrite.[]', { remoteWrite: [{ url: ADDRESS, x: 1 }] }],
  ['logs', { x: 1 }],
  [
    'logs.send.[]',
    ...['elasticsearch', 'loki', 'otlp', 'forward'].map((kind) => ({ send: [{ [kind]: ADDRESS, x: 1 }] })),
  ],
  ['logs.receive', { receive: { x: 1 } }],
  ['logs.receive.forward', { receive: { forward: { x: 1 } } }],
  ['logs.receive.otlp', { receive: { otlp: { x: 1 } } }],
  ['certificates', { x: 1 }],
] as const)
  test(`the Settings schema for kubectl explain has exactly the accepted fields, each with a description: ${path}`, (t) => {
    const [section = ''] = path.split('.');
    const known = new Set(values.flatMap((value) => knownTo(section as SettingsSection, value)));
    const { properties = {} } = schemaAt(path) ?? {};
    t.true(known.size > 0);
    t.deepEqual(Object.keys(properties).toSorted(), [...known].toSorted());
    for (const [name, { description = '' }] of Object.entries(properties)) t.true(description.length > 5, name);
  });
