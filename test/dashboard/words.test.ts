/**
 * Tests of how the dashboard interprets text and objects: log levels, Secret entries, containers, forms and Helm
 * releases.
 */
import test from 'ava';
import { parseAllDocuments } from 'yaml';
import {
  configDataEntriesOf,
  configEntryBytes,
  preserveLineEndings,
  validateConfigKey,
  withConfigEntry,
} from '#src/page/edit/entries.ts';
import { initialFormValues, OBJECT_FORMS, renderFormAsYaml, validateFormValues } from '#src/page/edit/forms.ts';
import { decodeHelmRelease, effectiveHelmValues, encodeHelmReleaseSecret } from '#src/page/helm/release.ts';
import {
  describeMounts,
  describeProbes,
  formatContainerCommand,
  resolveEnvVariable,
} from '#src/page/object/container-facts.ts';
import { detectLineLevel, parseJsonLogFields } from '#src/page/object/log-text.ts';

const levels: [line: string, level: string | undefined][] = [
  ['{"level":"warn","msg":"slow"}', 'warning'],
  ['{"level":50,"msg":"pino"}', 'error'],
  ['time=2026-01-01 level=info msg=hello', 'info'],
  ['2026-01-01 09:00:00 [ERROR] no connection', 'error'],
  ['W0131 09:00:00.000000 1 main.go:3] late', 'warning'],
  ['2026-01-01 09:00:00 UTC [1] FATAL: no such role', 'error'],
  ['[notice] 1#1: start worker processes', 'info'],
  ['0 errors found', undefined],
  ['an error was avoided', undefined],
];
for (const [line, level] of levels)
  test(`levelOf detects the log level of: ${line}`, (t) => t.is(detectLineLevel(line), level as never));

test('fieldsOf extracts the fields of a JSON log line, even after a timestamp, and none from a plain line', (t) => {
  t.deepEqual(parseJsonLogFields('09:00 {"a":"b","c":{"d":1}}'), {
    before: '09:00',
    fields: [
      ['a', 'b'],
      ['c', '{\n  "d": 1\n}'],
    ],
  });
  t.is(parseJsonLogFields('if (x) { return }'), undefined);
});

test("the entry editor stores text in a ConfigMap's data and other bytes in its binaryData", (t) => {
  const map = { kind: 'ConfigMap', metadata: { name: 'a' }, data: { text: 'é\r\n' } };
  const bytes = new Uint8Array([0, 255, 10]);
  const both = withConfigEntry(map, 'logo', bytes);
  t.deepEqual(both['binaryData'], { logo: 'AP8K' });
  t.deepEqual(
    configDataEntriesOf(both).map(({ name, text, bytes: size }) => [name, text, size]),
    [
      ['text', 'é\r\n', 4],
      ['logo', undefined, 3],
    ],
  );
  t.deepEqual(configEntryBytes(both, 'logo'), bytes);
  t.deepEqual(withConfigEntry(both, 'logo', new TextEncoder().encode('now a text'))['data'], {
    text: 'é\r\n',
    logo: 'now a text',
  });
  const secret = withConfigEntry({ ...map, kind: 'Secret', data: {} }, 'password', new TextEncoder().encode('\uFEFFx'));
  t.is(configDataEntriesOf(secret)[0]?.text, '\uFEFFx', 'a mark at its start belongs to the text');
  t.deepEqual(withConfigEntry(secret, 'password', undefined)['data'], {});
  t.is(preserveLineEndings('a\nb\n', 'x\r\ny\r\n'), 'a\r\nb\r\n');
  t.is(preserveLineEndings('a\nb\n', 'x\r\ny\n'), 'a\nb\n');
  t.truthy(validateConfigKey('a b', []));
  t.is(validateConfigKey('app.conf', []), undefined);
});

test("the dashboard describes a container's command, mounts and probes as readable text", (t) => {
  const container = {
    name: 'web',
    command: ['sh', '-c', "echo 'hi'"],
    volumeMounts: [
      { name: 'v', mountPath: '/data', readOnly: true },
      { name: 'gone', mountPath: '/x' },
    ],
    livenessProbe: { httpGet: { port: 80 }, failureThreshold: 1 },
  };
  t.is(formatContainerCommand(container), "sh -c 'echo '\\''hi'\\'''");
  t.is(formatContainerCommand({ name: 'a', args: ['--fast'] }), '… --fast');
  t.deepEqual(describeMounts(container, [{ name: 'v', persistentVolumeClaim: { claimName: 'db' } }]), [
    { path: '/data', from: { kind: 'PersistentVolumeClaim', name: 'db' }, notes: 'read-only' },
    { path: '/x', from: 'nothing', notes: '' },
  ]);
  t.deepEqual(describeProbes(container), ['Liveness probe, every 10 s, restarts after failing once: HTTP GET :80/']);
  const pod = { metadata: { name: 'p', labels: { app: 'web' } }, status: { podIP: '10.0.0.1' } };
  const field = (fieldPath: string) =>
    resolveEnvVariable({ name: 'A', valueFrom: { fieldRef: { fieldPath } } }, pod).value;
  t.is(field('status.podIP'), '10.0.0.1');
  t.is(field("metadata.labels['app']"), 'web');
});

for (const form of OBJECT_FORMS)
  test(`a form's default values are valid and produce objects in the chosen namespace: ${form.title}`, (t) => {
    const values = initialFormValues(form);
    t.deepEqual([...validateFormValues(form, values)], []);
    t.true(validateFormValues(form, { ...values, name: 'Not A Name' }).has('name'));
    const objects = parseAllDocuments(renderFormAsYaml(form, values, 'shop')).map((one) =>
      (one as { toJS(): unknown }).toJS(),
    );
    t.true(objects.length > 0);
    for (const object of objects) t.like(object, { metadata: { namespace: 'shop' } });
  });

test("a Helm release record decodes to what was written, and the user's values override the chart's defaults", async (t) => {
  const release = {
    name: 'shop',
    namespace: 'default',
    version: 3,
    info: { status: 'deployed' },
    chart: { values: { image: { tag: '1', pull: 'Always' }, debug: true } },
    config: { image: { tag: '2' }, debug: null },
  };
  const record = await encodeHelmReleaseSecret(release, 1_000);
  t.like(record, { type: 'helm.sh/release.v1', metadata: { name: 'sh.helm.release.v1.shop.v3' } });
  t.deepEqual(await decodeHelmRelease(record as never), release);
  t.deepEqual(effectiveHelmValues(release), { image: { tag: '2', pull: 'Always' } });
});
