/**
 * Runs pebble as a standalone program, for use in a separate network namespace: `node test/support/pebble-alone.ts
 * HTTP-PORT ADDRESS [HOST]`.
 */
import { startPebble } from './pebble.ts';

const [httpPort, address = '', host = '127.0.0.1'] = process.argv.slice(2);
const { directory, authorityPem, stop } = await startPebble(Number(httpPort), { address, host });
console.log(JSON.stringify({ directory, authorityPem }));
process.once('SIGTERM', () => void stop().then(() => process.exit(0)));
