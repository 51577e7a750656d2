/**
 * Installs a no-op CNI plug-in on a machine that has none, because containerd needs a CNI plug-in for each Pod's
 * network. Kontiki's own data plane then connects the network namespace.
 */
import { chmodSync, existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const NAME = 'kontiki';
const CONFIG = `10-${NAME}.conflist`;

/** The CNI plug-in script. The IP address that it returns is never used, but containerd requires one. */
const PLUGIN = `#!/bin/sh
# Kontiki connects Pods itself: containerd is told that all is well.
case "$CNI_COMMAND" in
VERSION) echo '{"cniVersion":"0.4.0","supportedVersions":["0.3.1","0.4.0"]}' ;;
ADD | CHECK) echo '{"cniVersion":"0.4.0","interfaces":[{"name":"'"$CNI_IFNAME"'","sandbox":"'"$CNI_NETNS"'"}],"ips":[{"version":"4","interface":0,"address":"169.254.1.2/32"}]}' ;;
esac
`;

export interface CniDirectories {
  configs: string;
  programs: string;
}

/** containerd's default directories for CNI configuration and binaries. */
export const DEFAULT_CNI_DIRECTORIES: CniDirectories = { configs: '/etc/cni/net.d', programs: '/opt/cni/bin' };

/** The files that `installCniPlugin` has written to these directories. */
export function installedCniPluginFiles({ configs, programs }: CniDirectories): string[] {
  const isOurs = (path: string): boolean => existsSync(path) && readFileSync(path, 'utf8') === PLUGIN;
  return [
    [join(configs, CONFIG)].filter(existsSync),
    [NAME, 'loopback'].map((name) => join(programs, name)).filter(isOurs),
  ].flat();
}

/** Returns true if another plug-in connects the Pods of this machine. */
export function hasOtherCniPlugin({ configs }: CniDirectories): boolean {
  const [first] = existsSync(configs)
    ? readdirSync(configs)
        .filter((name) => /\.(conf|conflist|json)$/.test(name))
        .toSorted()
    : [];
  return first !== undefined && first !== CONFIG;
}

export function installCniPlugin({ configs, programs }: CniDirectories): void {
  for (const directory of [configs, programs]) mkdirSync(directory, { recursive: true });
  // containerd also calls a plug-in named loopback for each sandbox.
  for (const name of [NAME, 'loopback']) {
    const path = join(programs, name);
    if (existsSync(path) && (name !== NAME || readFileSync(path, 'utf8') === PLUGIN)) continue;
    writeFileSync(path, PLUGIN);
    chmodSync(path, 0o755);
  }
  const config = { cniVersion: '0.4.0', name: NAME, plugins: [{ type: NAME }] };
  if (!existsSync(join(configs, CONFIG))) writeFileSync(join(configs, CONFIG), `${JSON.stringify(config, null, 2)}\n`);
}
