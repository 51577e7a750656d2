/** The systemd unit of an installed node, and the paths of its files. The Debian package ships the same unit text. */
import { INSTALLED_NODE_ENV_VARIABLE } from '#src/host/supervisor.ts';

export const SYSTEMD_UNIT_NAME = 'kontiki.service';
export const INSTALLED_DATA_DIRECTORY = '/var/lib/kontiki';
export const INSTALLED_SETTINGS_PATH = '/etc/kontiki/node.yaml';
/** The unit's environment file. Only root can read it, because a proxy address may contain a password. */
export const INSTALLED_ENVIRONMENT_PATH = '/etc/kontiki/environment';
export const DEBIAN_COMMAND_PATH = '/usr/bin/kontiki';
/** The directory in which the Debian package installs the program. */
export const DEBIAN_PROGRAM_DIRECTORY = '/usr/lib/kontiki';

/** The first line of each unit file that Kontiki may overwrite. */
export const SYSTEMD_UNIT_HEADER = "# Written by Kontiki. To change it, use 'systemctl edit kontiki'.";

export interface SystemdUnitOptions {
  /** The command line that starts Kontiki, as a list of words. */
  program: readonly string[];
  data: string;
  environment?: Readonly<Record<string, string>>;
}

export function formatSystemdUnit({ program, data, environment = {} }: SystemdUnitOptions): string {
  const variables = Object.entries(environment).map(([name, value]) => quoted(`${name}=${value}`));
  return `${SYSTEMD_UNIT_HEADER}
[Unit]
Description=Kontiki
# Some systems install Docker without enabling it.
Wants=network-online.target docker.service
After=network-online.target docker.service containerd.service
# Units stop in reverse order, so the node hands over while a VPN still carries its address. Add yours if it is missing.
After=tailscaled.service netbird.service zerotier-one.service nebula.service wg-quick@wg0.service
RequiresMountsFor=${quoted(data)}
# With a limit systemd would give up a node that fails five times because the network or another node comes late.
StartLimitIntervalSec=0

[Service]
ExecStart=${commandLine(program, data)}
# An empty data directory then means a lost disk, not a new cluster.
Environment=${[`${INSTALLED_NODE_ENV_VARIABLE}=1`, ...variables].join(' ')}
EnvironmentFile=-${INSTALLED_ENVIRONMENT_PATH}
Restart=always
RestartSec=2
# The hand-over takes up to 89 s, and Fedora's default is 45 s.
TimeoutStopSec=100
# As for the kubelet: when memory runs out, the kernel kills any Pod before the node or the process behind its volumes.
OOMScoreAdjust=-999
# Containers of the process runtime are processes of this unit: they outlive the node, and one that runs out of memory does not end it.
KillMode=process
OOMPolicy=continue
TasksMax=infinity

[Install]
WantedBy=multi-user.target
`;
}

export const DEBIAN_SYSTEMD_UNIT = formatSystemdUnit({
  program: [DEBIAN_COMMAND_PATH],
  data: INSTALLED_DATA_DIRECTORY,
});

/** A drop-in that gives the package's unit another data directory, so that the package can still update the rest. */
export const systemdDataDirectoryDropIn = (data: string): string => `${SYSTEMD_UNIT_HEADER}
[Unit]
RequiresMountsFor=${quoted(data)}

[Service]
ExecStart=
ExecStart=${commandLine([DEBIAN_COMMAND_PATH], data)}
`;

function commandLine(program: readonly string[], data: string): string {
  const words = [...program, 'server', '--data', data, '--config', INSTALLED_SETTINGS_PATH];
  return words.map((word) => quoted(word).replaceAll('$', '$$$$')).join(' ');
}

/** Quotes a word for a unit file. See "Quoting" in systemd.syntax(7), and "Specifiers" in systemd.unit(5). */
function quoted(word: string): string {
  const text = word.replaceAll('%', '%%');
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `"${text.replaceAll(/["\\]/g, '\\$&')}"`;
}
