/** Tests what `kontiki up --host` changes in the settings of a node whose machine has a new address. */
import test from 'ava';
import { parseDocument } from 'yaml';
import { setNodeAddress } from '#src/cli/machine/moved.ts';

test('setNodeAddress updates the API and peer addresses, and keeps all other settings and comments', (t) => {
  const settings = parseDocument(`name: a # as the team calls it
api: { host: 192.0.2.1, port: 6500 }
peer: { host: 192.0.2.1, port: 7600, advertise: '192.0.2.1:7600' }
network: { clientAddress: 192.0.2.100 }
`);
  setNodeAddress(settings, '198.51.100.1');
  t.deepEqual(settings.toJS(), {
    name: 'a',
    api: { host: '198.51.100.1', port: 6500 },
    peer: { host: '198.51.100.1', port: 7600, advertise: '198.51.100.1:7600' },
    network: { clientAddress: '192.0.2.100' },
  });
  t.regex(settings.toString(), /# as the team calls it/);
});
