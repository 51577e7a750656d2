/**
 * The dpkg maintainer scripts, modelled on debhelper's. The node is stopped before its program is removed, and
 * restarted after an upgrade. The first installation starts nothing, since the node has no settings yet.
 */
import { DEBIAN_PROGRAM_DIRECTORY, INSTALLED_SETTINGS_PATH } from '../src/local/unit.ts';

/** dpkg sets DPKG_ROOT when it works on another system than the running one. */
const script = (always: string, withSystemd: string): string => `#!/bin/sh
set -e
${always}
[ -z "$DPKG_ROOT" ] && [ -d /run/systemd/system ] || exit 0
${withSystemd}
`;

/** The settings of a machine that never had a node are only comments, and `kontiki uninstall` has removed them before. */
const SAY_WHAT_STAYS = `if [ "$1" = remove ] && grep -qs '^[^#]' "$DPKG_ROOT${INSTALLED_SETTINGS_PATH}"; then
  cat >&2 <<'TEXT'
kontiki: the node stops and its data is kept. Its containers keep running, with their mounted
volumes, network links and packet rules, and so may the processes that serve volumes and Ingresses.
To remove all that, install the package again and run 'kontiki uninstall'.
To stop it and keep the data, install the package again and run 'kontiki down'.
TEXT
fi`;

/** dpkg knows neither the compiled code that a node has added, nor the copy that `kontiki upgrade` keeps. */
const REMOVE_ADDED_FILES = `case "$1" in remove | purge)
  rm -rf "$DPKG_ROOT${DEBIAN_PROGRAM_DIRECTORY}" "$DPKG_ROOT${DEBIAN_PROGRAM_DIRECTORY}.before" ;;
esac`;

export const DEBIAN_MAINTAINER_SCRIPTS = {
  prerm: script(SAY_WHAT_STAYS, `[ "$1" != remove ] || systemctl stop kontiki.service || true`),
  postrm: script(REMOVE_ADDED_FILES, 'systemctl daemon-reload'),
  postinst: script(
    '',
    `systemctl daemon-reload
[ "$1" != configure ] || [ -z "$2" ] || systemctl try-restart kontiki.service || true`,
  ),
};
