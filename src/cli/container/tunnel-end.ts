/** The program that the forwarder runs in the nodes' container: `node tunnel-end.ts KUBECONFIG`. */
import { serveNodeContainerTunnel } from './tunnel.ts';

await serveNodeContainerTunnel({ readable: process.stdin, writable: process.stdout }, process.argv[2] ?? '');
process.exit(0);
