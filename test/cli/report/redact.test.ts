import test from 'ava';
import { createRedactor, withoutSecretFields } from '#src/cli/report/redact.ts';

const HIDDEN = 'Zq7hunter2hunter2Zq7';
const redact = createRedactor([]);

for (const [form, text] of Object.entries({
  'a private key': `key: -----BEGIN EC PRIVATE KEY-----\n${HIDDEN}\n-----END EC PRIVATE KEY-----`,
  'a private key in JSON, cut short': `error="-----BEGIN PRIVATE KEY-----\\nAAAA\\n${HIDDEN}`,
  'a join token': `kontiki join kontiki1.0123abcd.${HIDDEN}@192.0.2.1:6443`,
  'the token of a ServiceAccount': `refused eyJhbGciOiJFUzI1NiJ9.eyJzdWIiOiJ4In0.${HIDDEN}`,
  'a header': `Authorization: Bearer ${HIDDEN}`,
  'a login in a URL': `postgres://app:${HIDDEN}@db/app`,
  'a login with an @': `https://app:a@${HIDDEN}@db/app`,
  'a query': `https://s3.example/b?X-Amz-Signature=${HIDDEN}`,
  'the path of a webhook': `url="https://chat.example/api/webhooks/12/${HIDDEN}"`,
  'a field of a log line': `failed password="a ${HIDDEN}" user=x`,
  'a variable': `env DB_PASSWORD=${HIDDEN} sh`,
  'a field of JSON in a log line': `body="{\\"clientSecret\\":\\"${HIDDEN}\\"}"`,
  'a flag': `server --join-token ${HIDDEN} --name a`,
}))
  test(`redact removes a secret that it recognizes by its format: ${form}`, (t) =>
    t.false(redact(text).includes(HIDDEN), redact(text)));

test('the redactor removes a known secret line by line, also in its JSON-quoted form', (t) => {
  const value = 'first "line" here\nsecond line\nok';
  const known = createRedactor([value]);
  t.is(known(`a ${JSON.stringify(value)} b second line ok`), 'a "[removed]\\n[removed]\\nok" b [removed] ok');
});

test('redact leaves ordinary log lines unchanged', (t) => {
  const line =
    '12:00:01.000 WARN  kubelet: secret "db" not found url=https://192.0.2.1:6443/api/v1 --join-token-file /etc/t';
  t.is(redact(line), line);
});

test('withoutSecretFields removes secret settings at any depth, and keeps file names', (t) => {
  const found: string[] = [];
  const settings = {
    join: { token: 'a', tokenFile: '/t' },
    list: [{ clientSecret: 'b', privateKeyPem: 'c' }],
    name: 'n',
  };
  t.deepEqual(withoutSecretFields(settings, found), {
    join: { token: '[removed]', tokenFile: '/t' },
    list: [{ clientSecret: '[removed]', privateKeyPem: '[removed]' }],
    name: 'n',
  });
  t.deepEqual(found, ['a', 'b', 'c']);
});
