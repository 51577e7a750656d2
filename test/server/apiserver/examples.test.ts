/**
 * Tests that the example manifests shipped with Kontiki are accepted as they are, with no misspelt or unknown field.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import test from 'ava';
import { parseAllDocuments } from 'yaml';
import { findKindByName } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import { serverFixture } from '#test/support/server-fixture.ts';

const EXAMPLES = fileURLToPath(new URL('../../../cluster-config/examples/', import.meta.url));

for (const file of readdirSync(EXAMPLES).filter((name) => name.endsWith('.yaml'))) {
  test(file, async (t) => {
    const server = await serverFixture();
    for (const document of parseAllDocuments(readFileSync(EXAMPLES + file, 'utf8'))) {
      const object = document.toJS() as KubeObject;
      const { apiVersion = '', kind = '' } = object;
      const { resource = kind, namespaced = true } = findKindByName(apiVersion, kind) ?? {};
      const place = namespaced ? `/namespaces/${object.metadata?.namespace ?? 'default'}` : '';
      const group = apiVersion === 'v1' ? '/api/v1' : `/apis/${apiVersion}`;
      const url = `${group}${place}/${resource}?fieldValidation=Strict`;
      const answer = await server.ask({ method: 'POST', url, body: object });
      t.is(answer.status, 201, answer.text);
      t.is(answer.headers['warning'], undefined);
    }
  });
}
