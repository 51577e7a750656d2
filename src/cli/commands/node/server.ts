/**
 * `kontiki server`: runs one node in the foreground. node-start.ts reads its settings; the node itself runs in
 * src/host.
 */
import type { SaveCodeCache } from '#src/host/compiled.ts';
import { runServerProcess } from '#src/host/host.ts';
import { readNodeStartOptions } from './node-start.ts';

export async function serverCommand(args: string[], keepCode?: SaveCodeCache): Promise<number> {
  const options = await readNodeStartOptions(args);
  // The role in the settings takes precedence over the `server` command. This case arises if `preferAgentCommand` did
  // not recognize the way in which the role is written, and so did not choose the `agent` command.
  if (options.config.role === 'agent') return await (await import('./agent.ts')).agentCommand(args);
  return await runServerProcess({ ...options, keepCode });
}
