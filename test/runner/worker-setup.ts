/**
 * Loaded by AVA before each test file. It exits the file's process when all its tests have ended, or when AVA itself is
 * killed. Otherwise a server that a failed assertion left open would hang the whole run and hide the failure.
 */
import { setFlagsFromString } from 'node:v8';
import { registerCompletionHandler } from 'ava';

// Make V8 account for buffers like other memory. By default it scans the whole heap after every 64 MB of new buffers.
// Simulated disks and networks allocate that in a tenth of a second, and the scans took a quarter of the CPU time of
// test/consensus/replica.
setFlagsFromString('--external-memory-accounted-in-global-limit');
setFlagsFromString('--external-memory-max-growing-factor=50');

// Turn off source maps. AVA enables them, and Node then looks for one in each module, which takes a tenth of a short
// file's time. Type stripping keeps line numbers anyway.
process.setSourceMapsEnabled(false);
registerCompletionHandler(() => {
  process.exit();
});
process.on('disconnect', () => {
  process.kill(process.pid, 'SIGKILL');
});
