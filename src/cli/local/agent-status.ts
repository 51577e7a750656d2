/**
 * Reads and prints the status file that an agent writes to its data directory. An agent has no permission to query the
 * cluster for more.
 */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { formatNodeProblem } from '#src/base/problems.ts';
import { nodeNameOfMember } from '#src/cluster/member-names.ts';
import { AGENT_STATUS_FILE } from '#src/host/last-addresses.ts';
import type { AgentStatus } from '#src/node/agent/agent.ts';
import { nodeStartAdvice } from '../machine/machine.ts';
import { withUserInvocation } from '#src/local/self.ts';
import { processStartTimeOf } from '#src/local/processes.ts';

export interface AgentStatusFile extends AgentStatus {
  pid: number;
}

/** Reads the agent's status file, or returns undefined if no agent has run in this directory. */
export function readAgentStatusFile(directory: string): AgentStatusFile | undefined {
  const file = join(directory, AGENT_STATUS_FILE);
  return existsSync(file) ? (JSON.parse(readFileSync(file, 'utf8')) as AgentStatusFile) : undefined;
}

/**
 * Implements `kontiki status` on an agent's machine. The exit code is 0 only while a server is responding to the agent.
 */
export function printAgentStatus(agent: AgentStatusFile, directory: string, isJson: boolean): number {
  const isRunning = processStartTimeOf(agent.pid) !== undefined;
  const { name, server, apis } = agent;
  if (isJson) console.log(JSON.stringify({ ...agent, running: isRunning }, null, 2));
  else if (!isRunning)
    console.log(withUserInvocation(`${name} is an agent, and is not running; ${nodeStartAdvice(directory)}`));
  else {
    const how = agent.ready ? 'runs Pods' : `is not ready: ${agent.unready ?? 'it has just started'}`;
    console.log(`${name} is an agent, and ${how}${server === undefined ? '' : `; it is connected to ${server}`}`);
    for (const problem of agent.problems ?? []) console.log(`PROBLEM ${name}: ${formatNodeProblem(problem)}`);
    const places = Object.entries(apis).map(([member, address]) => `${nodeNameOfMember(member)} at https://${address}`);
    console.log(`for the whole cluster, ask a server: ${places.join(', ')}`);
  }
  return isRunning && server !== undefined ? 0 : 1;
}
