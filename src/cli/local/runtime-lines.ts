/** What a start says about the runtime that the nodes have chosen. */
import { HOST_FILE_ACCESS, WITHOUT_ENGINE } from '#src/base/process-runtime.ts';
import { keptProcessConfinement, keptRuntimeKind } from '#src/drivers/runtime.ts';
import { howToGetDocker } from '#src/host/docker-advice.ts';
import { CLUSTER_START_INVOCATION, withUserInvocation } from '#src/local/self.ts';
import { dataFlagSuffix } from '../usage.ts';
import type { ClusterTopology } from '#src/local/layout.ts';
import type { DetectedContainerEngine } from '#src/local/preflight.ts';
import { printStatusLine } from './start-lines.ts';

interface StartedNodes {
  /** What `--data` names. */
  directory: string;
  nodes: { name: string; data: string }[];
  setting: ClusterTopology['runtime'] | undefined;
}

/** `engine` is what answers now. A node that was running already may not use it. */
export function printRuntimes(
  { directory, nodes, setting }: StartedNodes,
  engine: DetectedContainerEngine,
  line = printStatusLine,
): void {
  const byKind = Map.groupBy(nodes, ({ data }) => keptRuntimeKind(data));
  byKind.delete(undefined);
  for (const [kind, group] of byKind) {
    const on = byKind.size === 1 ? '' : `on ${group.map(({ name }) => name).join(' ')}: `;
    if (kind === 'containerd') line('✔', 'runtime', `${on}containerd`);
    else if (kind === 'docker' && engine.version !== undefined) line('✔', 'runtime', on + engine.text);
    else if (kind === 'docker')
      line(
        '!',
        'runtime',
        `${on}Pods wait for Docker (${engine.text}); ${howToGetDocker({ isForbidden: engine.forbidden })}`,
      );
    else if (setting === 'process')
      line('✔', 'runtime', `${on}process, as chosen: Pods are programs of this machine, and can change its files`);
    else {
      const why = engine.version === undefined ? engine.text : 'the nodes started before Docker';
      line('!', 'runtime', `${on}host processes instead of containers: ${why}`);
      const access = HOST_FILE_ACCESS[keptProcessConfinement(group[0]!.data)];
      for (const sentence of [WITHOUT_ENGINE, access, wayToImages(directory, engine)]) line(' ', '', `${sentence}.`);
    }
  }
}

function wayToImages(directory: string, engine: DetectedContainerEngine): string {
  const data = dataFlagSuffix(directory);
  const start = data === '' ? CLUSTER_START_INVOCATION : `kontiki up${data}`;
  const first = engine.version === undefined ? `${howToGetDocker({ isForbidden: engine.forbidden })}. Then ` : '';
  return withUserInvocation(
    `To run images, ${first}run 'kontiki down${data}' and '${start}'; the cluster keeps its objects`,
  );
}
