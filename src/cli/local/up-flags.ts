/** The flags of `kontiki up`, and their defaults from cluster-config/local.yaml or the file of `--config`. */
import { fileURLToPath } from 'node:url';
import { isRecord } from '#src/base/is-record.ts';
import { type NodeConfig, parseNodeTimingSettings } from '#src/node/settings/config.ts';
import { parseSetting } from '#src/node/settings/setting-row.ts';
import {
  CONTAINER_RUNTIME_CHOICES,
  CONTROLLERS_SECTION,
  nodeLabels,
  TELEMETRY_SECTION,
} from '#src/node/settings/setting-table.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { booleanValidator } from '#src/base/validators.ts';
import type { CommonNodeSettings } from './first-start.ts';
import {
  readChoiceFlag,
  DATA_FLAG,
  type FlagTable,
  readIntegerFlag,
  type ParsedFlags,
  PEER_PORT_OFFSET,
  UsageError,
} from '../usage.ts';
import { NEW_NODE_FLAGS } from '../machine/node-flags.ts';
import { INSTALLED_DATA_DIRECTORY } from '#src/local/unit.ts';
import { settingFlags } from '../commands/node/setting-flags.ts';
import { readSettingsFile } from '#src/host/user-files.ts';
import { NODE_HOSTING_MODES } from '../container/placement.ts';

export interface LocalClusterDefaults {
  nodes: number;
  port: number;
  runtime: NodeConfig['runtime'];
  common: CommonNodeSettings;
}

export const LOCAL_DEFAULTS_FILE = fileURLToPath(new URL('../../../cluster-config/local.yaml', import.meta.url));
export const DEFAULT_CLASS_CHOICES = ['local-path', 'replicated'] as const;
export const NODE_COUNT_RANGE = { min: 1, max: 9 };
export const FIRST_PORT_RANGE = { min: 1, max: 65_535 - PEER_PORT_OFFSET - NODE_COUNT_RANGE.max };

/** Reads a user's YAML file of defaults for the flags, which must be a mapping. @throws CONFIG_INVALID. */
function mappingIn(path: string): Record<string, unknown> {
  const read = readSettingsFile(path, 'the file') ?? {};
  if (isRecord(read)) return read;
  throw new KontikiError('CONFIG_INVALID', `${path}: it must be a mapping, as cluster-config/local.yaml is`, 'never');
}

/** Reads the defaults in `path`; settings that it omits come from cluster-config/local.yaml. @throws CONFIG_INVALID. */
export function readLocalClusterDefaults(path: string): LocalClusterDefaults {
  const builtIn = mappingIn(LOCAL_DEFAULTS_FILE);
  const own = mappingIn(path);
  try {
    const { nodes, port, runtime, times, telemetry, controllers, labels, local, volumeWriteBack, ...others } = {
      ...builtIn,
      ...own,
    };
    const [unknown] = Object.keys(others);
    if (unknown !== undefined)
      throw new UsageError(
        `'${unknown}' is not a setting; the settings are nodes, port, runtime, times, telemetry, controllers, labels, local, volumeWriteBack`,
      );
    const isPart = typeof times === 'object' && !Array.isArray(times);
    const given: ParsedFlags = {
      values: { nodes: String(nodes), port: String(port), runtime: String(runtime) },
      positionals: [],
    };
    return {
      nodes: readIntegerFlag(given, 'nodes', 0, NODE_COUNT_RANGE),
      port: readIntegerFlag(given, 'port', 0, FIRST_PORT_RANGE),
      runtime: readChoiceFlag(given, 'runtime', 'auto', CONTAINER_RUNTIME_CHOICES),
      common: {
        times: parseNodeTimingSettings(isPart ? { ...(builtIn['times'] as object), ...times } : times),
        ...(telemetry === undefined ? {} : { telemetry: parseSetting(TELEMETRY_SECTION, telemetry, 'telemetry') }),
        ...(controllers === undefined
          ? {}
          : { controllers: parseSetting(CONTROLLERS_SECTION, controllers, 'controllers') }),
        ...(labels === undefined ? {} : { labels: nodeLabels(labels, 'labels') }),
        ...(local === undefined ? {} : { local: booleanValidator(local, 'local') }),
        ...(volumeWriteBack === undefined
          ? {}
          : { volumeWriteBack: booleanValidator(volumeWriteBack, 'volumeWriteBack') }),
      },
    };
  } catch (error) {
    throw new KontikiError('CONFIG_INVALID', `${path}: ${errorMessageOf(error).replace(/^--/, '')}`, 'never', error);
  }
}

export const buildUpCommandFlags = ({ nodes, port, runtime }: LocalClusterDefaults): FlagTable => ({
  nodes: {
    type: 'string',
    value: 'COUNT',
    default: String(nodes),
    meaning: 'how many nodes, from 1 to 9; a later start can add some',
  },
  data: {
    ...DATA_FLAG,
    meaning: `the data directory, which is resumed; ${INSTALLED_DATA_DIRECTORY} for a node that systemd runs`,
  },
  port: {
    type: 'string',
    value: 'PORT',
    default: String(port),
    meaning: 'the API port; the following ports are used too; 0 chooses free ones',
  },
  runtime: {
    type: 'string',
    value: 'RUNTIME',
    default: runtime,
    choices: CONTAINER_RUNTIME_CHOICES,
    meaning: 'what runs containers: docker, containerd, process, or auto (Docker if an engine answers)',
  },
  'nodes-in': {
    type: 'string',
    value: 'PLACE',
    default: 'auto',
    choices: NODE_HOSTING_MODES,
    meaning: 'where the nodes run: machine, container, or auto (a container if Docker answers and you are not root)',
  },
  config: {
    type: 'string',
    value: 'FILE',
    meaning:
      'for the first start: nodes, port, runtime, times, telemetry, controllers, labels, local and volumeWriteBack, in place of cluster-config/local.yaml',
  },
  ...settingFlags('pod-range', 'service-range'),
  'default-class': {
    type: 'string',
    value: 'CLASS',
    choices: DEFAULT_CLASS_CHOICES,
    meaning: 'the class of new claims that name none: local-path, as at first, or replicated, which survives a machine',
  },
  faults: {
    type: 'boolean',
    meaning: "for the first start: put claims on replicated volumes, which 'kontiki fault' can hit",
  },
  fresh: { type: 'boolean', meaning: 'delete the existing cluster and create a new one' },
  detach: { type: 'boolean', meaning: "return when the cluster is ready; 'kontiki down' stops the cluster" },
  json: { type: 'boolean', meaning: 'when ready, print the kubeconfig and addresses as JSON, and all else to stderr' },
  keep: { type: 'boolean', meaning: 'on exit, stop only the nodes; their containers keep running' },
  host: {
    type: 'string',
    value: 'HOST',
    meaning: 'start one node that other machines can join at this address; as root, systemd runs it',
  },
  peers: {
    ...settingFlags('peers').peers,
    meaning: "with --host: the other nodes' peer addresses, after all addresses have changed",
  },
  ...settingFlags('address-for-clients'),
  ...settingFlags('address-for-sites'),
  name: {
    type: 'string',
    value: 'NAME',
    meaning:
      "the name of a further local cluster, which gets its own directory and ports; with --host, the node's name (default: the host name)",
  },
  background: { ...NEW_NODE_FLAGS.background, meaning: `with --host: ${NEW_NODE_FLAGS.background.meaning}` },
});
