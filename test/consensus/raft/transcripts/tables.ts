/** The commands of the transcripts that test pure functions: configurations, configuration changes and quorums. */
import {
  hasQuorum,
  isJoint,
  isQuorumImpossible,
  leaveJoint,
  nextConfiguration,
  quorumIndex,
} from '#src/consensus/raft/configuration.ts';
import type { ConfigurationChange, RaftConfiguration } from '#src/consensus/raft/types.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { configurationOf } from '../core.ts';
import { formatConfiguration } from './format.ts';
import type { Interpreter } from './transcript.ts';

/** Interprets `voters n1 n2 [and n1 n3] [learners n4]`, followed by changes to that configuration. */
export class ConfigurationScript implements Interpreter {
  #current: RaftConfiguration = configurationOf([]);

  run(line: string): string[] {
    const [command = '', ...args] = line.split(/\s+/);
    if (command === 'voters') this.#current = parseConfiguration(args);
    else if (command === 'addresses') return [JSON.stringify(this.#current.addresses)];
    else {
      try {
        this.#current =
          command === 'leave' ? leaveJoint(this.#current) : nextConfiguration(this.#current, change(command, args));
      } catch (error) {
        return [`refused: ${errorMessageOf(error)}`];
      }
    }
    return [`${formatConfiguration(this.#current)}${isJoint(this.#current) ? ' (joint)' : ''}`];
  }
}

function change(type: string, args: string[]): ConfigurationChange {
  if (type === 'setVoters') return { type, voters: args };
  const [id = '', address = id] = args;
  return { type, id, address } as ConfigurationChange;
}

/**
 * Interprets the quorum commands:
 * - `commit n1 n2 n3 [and n1 n4] have n1=5 n2=3` prints the committed index. A node that is not named has no entries.
 * - `vote n1 n2 n3 [and n1 n4] yes n1 n2 no n3` prints whether the vote is won, lost or open.
 */
export class QuorumScript implements Interpreter {
  run(line: string): string[] {
    const [command, ...words] = line.split(/\s+/);
    if (command === 'commit') {
      const { have = [], '': members = [] } = sections(words, ['have']);
      const match = new Map(have.map((one) => [one.split('=')[0] ?? '', Number(one.split('=')[1])]));
      return [`${quorumIndex(parseConfiguration(members), (id) => match.get(id) ?? 0)}`];
    }
    if (command !== 'vote') throw new Error(`there is no command '${command}'; there are commit and vote`);
    const { yes = [], no = [], '': members = [] } = sections(words, ['yes', 'no']);
    const configuration = parseConfiguration(members);
    if (hasQuorum(configuration, (id) => yes.includes(id))) return ['won'];
    return [isQuorumImpossible(configuration, (id) => no.includes(id)) ? 'lost' : 'open'];
  }
}

function parseConfiguration(words: string[]): RaftConfiguration {
  const { and = [], learners = [], '': voters = [] } = sections(words, ['and', 'learners']);
  return configurationOf(
    voters.filter((id) => id !== 'none'),
    learners,
    and,
  );
}

/** Groups the words by the keyword from `names` that precedes them. Words before the first keyword are under ''. */
function sections(words: string[], names: string[]): Record<string, string[]> {
  const found: Record<string, string[]> = {};
  let name = '';
  for (const word of words) {
    if (names.includes(word)) name = word;
    else (found[name] ??= []).push(word);
  }
  return found;
}
