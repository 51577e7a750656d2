import test from 'ava';
import { testFieldsOn } from './fields.ts';
import { removeFolder } from './play.ts';

test.after.always(removeFolder);
testFieldsOn('exhaustive', () => []);
testFieldsOn('controller', () => []);
testFieldsOn('simulator', () => ['--target', 'simulator', '--seeds', '1']);
