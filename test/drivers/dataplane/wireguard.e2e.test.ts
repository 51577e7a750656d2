import { execFile, execFileSync } from 'node:child_process';
import { promisify } from 'node:util';
import test from 'ava';
import { extractErrorCause, findProgram } from '#src/drivers/system/commands.ts';
import { needs } from '#test/support/needs.ts';
import { machine } from '#test/support/wireguard-lab.ts';

function canEncrypt(): boolean {
  if (process.getuid?.() !== 0 || !['ip', 'nft', 'wg'].every((name) => findProgram(name) !== undefined)) return false;
  try {
    const make = findProgram('wireguard-go') === undefined ? 'ip link add w type wireguard' : 'test -c /dev/net/tun';
    execFileSync('unshare', ['--net', 'sh', '-c', make], { stdio: 'ignore' });
    return true;
  } catch {
    return false; // This container does not allow it, or no WireGuard implementation is installed.
  }
}

needs('root, and WireGuard (Debian: wireguard-tools, wireguard-go)', canEncrypt())(
  'wireguard: Pods on two machines reach each other, and no traffic between the machines is unencrypted',
  async (t) => {
    const { stdout } = await promisify(execFile)('unshare', machine('first'), {
      timeout: 300_000,
      killSignal: 'SIGKILL',
    });
    const { limits, withoutKey, withKey, ...seen } = JSON.parse(stdout) as Record<string, string[]>;
    t.deepEqual(withKey, limits, 'nothing is missing');
    t.deepEqual(withoutKey?.slice(limits?.length), [
      'the Pods of 192.0.2.2 are not reached: there network.tunnel has to be wireguard, too',
    ]);
    const ipv4 = 'from ::ffff:10.210.1.1';
    t.deepEqual(seen as unknown, { port: 51_820, ipv4, ipv6: 'from fd00:1::101', madeAnew: ipv4, left: [] });
  },
);

test("extractErrorCause extracts wireguard-go's error message from after its boxed notice", (t) => {
  const said =
    '┌───┐\n│   │\n│ Running wireguard-go is not required │\n└───┘\nERROR: (kw0) UAPI listen error: unix socket in use\n';
  t.is(extractErrorCause(said), 'ERROR: (kw0) UAPI listen error: unix socket in use');
});
