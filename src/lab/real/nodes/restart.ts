/** A process that restarts a killed node of an experiment when its standard input ends. Arguments: DIRECTORY NODE. */
import { text } from 'node:stream/consumers';
import { EXPERIMENT_ENV_VARIABLE, isExperimentDirectory } from '#src/host/experiment.ts';
import { restartUnlessStopped } from './restarts.ts';
import { clusterFileLayoutOf } from '#src/local/layout.ts';
import { spawnServer } from '#src/local/processes.ts';

const [directory = '', node = ''] = process.argv.slice(2);
const isOn = (): boolean => isExperimentDirectory(directory, process.env[EXPERIMENT_ENV_VARIABLE] ?? '');
await text(process.stdin);
await restartUnlessStopped(directory, { isOn, start: () => spawnServer(clusterFileLayoutOf(directory), node) });
