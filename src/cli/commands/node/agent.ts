/** `kontiki agent`: one agent in the foreground, without the code that only servers need. */
import { runAgent } from '#src/host/agent.ts';
import { readNodeStartOptions } from './node-start.ts';

export async function agentCommand(args: string[]): Promise<number> {
  const options = await readNodeStartOptions(args, 'agent');
  return await runAgent({ ...options, config: { ...options.config, role: 'agent' } });
}
