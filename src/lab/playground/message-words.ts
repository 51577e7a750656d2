/** Puts a Raft message into words for somebody who does not know Raft. */
import type { RaftMessageInFlight } from '#src/sim/raft-messages.ts';

export interface MessageWords {
  /** One or two words for the picture. */
  label: string;
  /** What the sender says with it. */
  text: string;
  topic: 'heartbeat' | 'election' | 'log' | 'read';
  isReply: boolean;
}

export function describeRaftMessage({ message }: RaftMessageInFlight): MessageWords {
  const ask = (topic: MessageWords['topic'], label: string, text: string) => ({ topic, label, text, isReply: false });
  const reply = (topic: MessageWords['topic'], label: string, text: string) => ({ topic, label, text, isReply: true });
  const { term } = message;
  switch (message.type) {
    case 'heartbeat':
      return ask('heartbeat', 'heartbeat', `I still lead term ${term}`);
    case 'heartbeatReply':
      return reply('heartbeat', 'reply', 'I have heard your heartbeat');
    case 'vote':
      if (message.inquiry !== undefined) return ask('log', 'log end?', 'Where does your log end?');
      return message.preVote
        ? ask('election', 'pre-vote?', `Would you vote for me in term ${term}?`)
        : ask('election', 'vote?', `Vote for me in term ${term}`);
    case 'voteReply':
      if (message.inquiry !== undefined) return reply('log', 'log end', 'This is where my log ends');
      if (message.preVote)
        return message.granted
          ? reply('election', 'would', `I would vote for you in term ${term}`)
          : reply('election', 'would not', 'I would not vote for you');
      return message.granted
        ? reply('election', 'yes', `You have my vote in term ${term}`)
        : reply('election', 'no', `You do not get my vote in term ${term}`);
    case 'timeoutNow':
      return ask('election', 'take over', 'Start an election now');
    case 'append':
    case 'missing': {
      const first = message.prevIndex + 1;
      const last = message.prevIndex + message.entries.length;
      if (first === last) return ask('log', `entry ${first}`, `Store entry ${first}`);
      if (first < last) return ask('log', 'entries', `Store entries ${first} to ${last}`);
      return message.type === 'append' && message.commitOnly === true
        ? ask('log', 'commit', `Entries up to ${message.commitIndex} are committed`)
        : ask('log', 'match?', `Does your log match mine up to ${message.prevIndex}?`);
    }
    case 'appendReply':
      if (!message.rejected) return reply('log', 'stored', `I have stored all up to entry ${message.index}`);
      // Index 0 is the answer to a leader of an older term.
      return message.index === 0
        ? reply('log', 'outdated', `Your term is over; I am in term ${term}`)
        : reply('log', 'mismatch', `My log does not match at entry ${message.index}`);
    case 'readIndex':
      return ask('read', 'read?', 'Which entries must I have for a read?');
    case 'readIndexReply':
      return reply('read', 'read', `Read once you have entry ${message.index}`);
  }
}
