import { join } from 'node:path';
import test from 'ava';
import { createLab } from '#test/support/lab.ts';
import { testFieldsOn } from './fields.ts';
import { folder, removeFolder } from './play.ts';

const ports = await createLab({ runtime: 'process', nodes: 3 });
test.after.always(removeFolder);
test.after.always(() => ports.close());
testFieldsOn('local', () => [
  '--target',
  'local',
  '--seeds',
  '1',
  '--data',
  join(folder, 'cluster'),
  '--port',
  `${ports.port}`,
]);
