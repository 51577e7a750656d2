"""Raft as a program of its own: raft.ts in another language, one JSON object a line.

kontiki sim --tier consensus --core "python3 cluster-config/experiments/cores/raft.py" --profile hostile --seeds 20

Each line that comes is a call; the answer is one line with the works that follow from it, and with what everybody may see of this member.
"""

import json
import random
import sys

ELECTION_MS = 250
HEARTBEAT_MS = 50
# A leader gives up when no majority has answered for this long.
QUORUM_MS = 1000
ENTRIES_MAX = 100


class Raft:
    def __init__(self, start):
        self.id = start["self"]
        self.others = [one for one in start["members"] if one != self.id]
        self.random = random.Random(start["seed"])
        self.now = start["nowMs"]
        # On disk: term, vote and log. The entry at [0] stands before all others.
        self.term, self.voted_for, self.log = 0, None, [{"term": 0, "command": None}]
        for write in start["recovered"]:
            self.term, self.voted_for = write["term"], write["votedFor"]
            if write["entries"]:
                self.log[write["from"]:] = write["entries"]
        self.role, self.leader = "follower", None
        self.commit = self.applied = 0
        self.persisted = self.last
        self.writing, self.done = [], 0
        self.votes, self.round, self.reads, self.works = set(), 0, [], []
        self.next, self.match, self.heard, self.back = {}, {}, {}, {}
        self.answered = {}
        self.wait_for_leader()

    @property
    def last(self):
        return len(self.log) - 1

    def is_majority(self, count):
        return 2 * count > len(self.others) + 1

    def wait_for_leader(self):
        self.wake = self.now + ELECTION_MS * (1 + self.random.random())

    def write(self, start, letters=()):
        """Term, vote and the log from `start` on go to the disk. The messages leave after that."""
        self.writing.append((self.last, self.term))
        write = {"term": self.term, "votedFor": self.voted_for, "from": start, "entries": self.log[start:]}
        self.works.append({"write": write, "send": list(letters)})

    def written(self, count):
        ended, self.writing = self.writing[: count - self.done], self.writing[count - self.done :]
        self.done = count
        for last, term in ended:
            if term == self.term:
                self.persisted = min(last, self.last)
        if self.role == "candidate":
            self.count_votes()
        if self.role == "leader":
            self.advance()

    # Elections (Raft 5.2, 5.4.1)

    def tick(self):
        # A leader that is heard and hears nobody would keep the others from electing another one (Ongaro's thesis, 6.2).
        answering = sum(self.now - then < QUORUM_MS for then in self.answered.values())
        if self.role == "leader" and self.is_majority(answering + 1):
            return self.send_all()
        self.role, self.leader, self.votes = "candidate", None, set()
        self.term, self.voted_for = self.term + 1, self.id
        self.wait_for_leader()
        ask = {"type": "vote", "term": self.term, "last": self.last, "lastTerm": self.log[-1]["term"]}
        self.write(len(self.log), [{"to": to, "message": ask} for to in self.others])

    def count_votes(self):
        """This member's own vote counts when it is on the disk."""
        if self.writing or not self.is_majority(len(self.votes) + 1):
            return
        self.role, self.leader, self.reads = "leader", self.id, []
        self.persisted = self.last
        self.next = {one: len(self.log) for one in self.others}
        self.match = {one: 0 for one in self.others}
        self.heard = {one: 0 for one in self.others}
        self.back = {one: 0 for one in self.others}
        self.answered = {one: self.now for one in self.others}
        self.log.append({"term": self.term, "command": None})
        self.write(self.last)
        self.send_all()

    def receive(self, sender, message):
        if message["term"] > self.term:
            if self.role == "leader":
                self.wait_for_leader()
            self.term, self.voted_for, self.role, self.leader = message["term"], None, "follower", None
            self.write(len(self.log))
        if message["type"] == "vote":
            self.on_vote(sender, message)
        elif message["type"] == "append":
            self.on_append(sender, message)
        elif message["term"] < self.term:
            return
        elif message["type"] == "voted" and self.role == "candidate" and message["granted"]:
            self.votes.add(sender)
            self.count_votes()
        elif message["type"] == "appended" and self.role == "leader":
            self.on_appended(sender, message)

    def on_vote(self, sender, ask):
        is_up_to_date = (ask["lastTerm"], ask["last"]) >= (self.log[-1]["term"], self.last)
        granted = ask["term"] == self.term and is_up_to_date and self.voted_for in (None, sender)
        if granted:
            self.voted_for = sender
            self.wait_for_leader()
        reply = {"type": "voted", "term": self.term, "granted": granted}
        self.write(len(self.log), [{"to": sender, "message": reply}])

    # The log (Raft 5.3)

    def on_append(self, sender, ask):
        def answer(ok, index):
            reply = {"type": "appended", "term": self.term, "ok": ok, "index": index, "round": ask["round"]}
            return [{"to": sender, "message": reply}]

        if ask["term"] < self.term:
            return self.works.append({"send": answer(False, 0)})
        self.role, self.leader = "follower", sender
        self.wait_for_leader()
        prev, entries = ask["prev"], ask["entries"]
        if prev > self.last or self.log[prev]["term"] != ask["prevTerm"]:
            return self.works.append({"send": answer(False, min(prev, len(self.log)))})
        index = prev + len(entries)
        # A late, shorter message cuts nothing: the log ends only where terms differ.
        own = self.log[prev + 1 : index + 1]
        same = 0
        while same < len(own) and own[same]["term"] == entries[same]["term"]:
            same += 1
        if same < len(entries):
            self.log[prev + 1 + same :] = entries[same:]
            self.write(prev + 1 + same, answer(True, index))
        else:
            self.works.append({"send": answer(True, index)})
        self.commit_to(min(ask["commit"], index))

    def send_all(self):
        self.round += 1
        self.wake = self.now + HEARTBEAT_MS
        for to in self.others:
            self.send_to(to)

    def send_news(self):
        """The leader does not wait for answers. If a message is lost, the next one does not fit, and is refused."""
        self.round += 1
        for to in self.others:
            self.send_to(to)

    def send_to(self, to):
        prev = self.next[to] - 1
        message = {
            "type": "append", "term": self.term, "prev": prev, "prevTerm": self.log[prev]["term"],
            "entries": self.log[prev + 1 : prev + 1 + ENTRIES_MAX], "commit": self.commit, "round": self.round,
        }
        self.next[to] += len(message["entries"])
        self.works.append({"sendNow": [{"to": to, "message": message}]})

    def on_appended(self, sender, reply):
        self.answered[sender] = self.now
        self.heard[sender] = max(self.heard[sender], reply["round"])
        if reply["ok"]:
            self.match[sender] = max(self.match[sender], reply["index"])
            self.next[sender] = max(self.next[sender], reply["index"] + 1)
            if self.next[sender] <= self.last:
                self.send_to(sender)
        elif reply["round"] >= self.back[sender]:
            # All messages behind a lost one are refused, and only the first refusal is news.
            self.back[sender] = self.round = self.round + 1
            self.next[sender] = max(self.match[sender] + 1, reply["index"])
            self.send_to(sender)
        self.advance()

    def advance(self):
        """The newest entry that a majority has, if it is of this term (5.4.2). Then reads whose round a majority has answered."""
        matches = sorted([self.persisted, *self.match.values()], reverse=True)
        index = matches[len(matches) // 2]
        if self.log[index]["term"] == self.term:
            self.commit_to(index)
        readable = [
            read for read, round, needed in self.reads
            if needed <= self.commit and self.is_majority(1 + sum(heard >= round for heard in self.heard.values()))
        ]
        self.reads = [one for one in self.reads if one[0] not in readable]
        if readable:
            self.works.append({"readable": readable})

    def commit_to(self, index):
        self.commit = max(self.commit, index)
        entries = self.log[self.applied + 1 : self.commit + 1]
        self.applied = self.commit
        decided = [entry["command"] for entry in entries if entry["command"] is not None]
        if decided:
            self.works.append({"decided": decided})

    # Clients

    def propose(self, command):
        if self.role != "leader":
            return False
        self.log.append({"term": self.term, "command": command})
        self.write(self.last)
        self.send_news()
        return True

    def read(self, id):
        """Whoever leads may have been replaced: a majority has to answer a new round (Raft 8)."""
        if self.role != "leader":
            return False
        own_term = next(index for index, entry in enumerate(self.log) if entry["term"] == self.term)
        self.send_news()
        self.reads.append((id, self.round, max(self.commit, own_term)))
        self.advance()
        return True


def main():
    raft = None
    for line in sys.stdin:
        call = json.loads(line)
        result = None
        if raft:
            raft.now = call["nowMs"]
        match call["call"]:
            case "start":
                raft = Raft(call)
            case "tick":
                raft.tick()
            case "receive":
                raft.receive(call["from"], call["message"])
            case "propose":
                result = raft.propose(call["command"])
            case "read":
                result = raft.read(call["id"])
            case "written":
                raft.written(call["count"])
        works, raft.works = raft.works, []
        shown = {"role": raft.role, "term": raft.term, "log": raft.last, "committed": raft.commit}
        answer = {"works": works, "leader": raft.leader, "wakeMs": raft.wake, "shown": shown, "result": result}
        print(json.dumps(answer), flush=True)


main()
