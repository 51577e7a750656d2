import test from 'ava';
import { testFieldsOn } from './fields.ts';
import { lab, removeFolder } from './play.ts';

test.after.always(removeFolder);
testFieldsOn('exhaustive', lab);
testFieldsOn('controller', lab);
testFieldsOn('simulator', (...args) => lab(...args, '--target', 'simulator', '--seeds', '1'));
