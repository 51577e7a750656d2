/** Cases that check that `kubectl get` prints the same columns and cells for each kind. */
import { get, post, type Case } from '../case.ts';
import { KINDS } from '../objects.ts';

const asTable = { headers: { accept: 'application/json;as=Table;g=meta.k8s.io;v=v1' } };
const only = ['name', 'type', 'format', 'priority']
  .map((field) => `columnDefinitions.*.${field}`)
  .concat('rows.*.cells');

const cases: Case[] = KINDS.filter(({ kind }) => !kind.endsWith('Review')).map(({ name, path, many }) => ({
  name: `table of ${name}`,
  variations: true,
  steps: [post(path, many), get(`${path}/${many.metadata.name}`, { ...asTable, only, wait: 1000 })],
}));

export default cases;
