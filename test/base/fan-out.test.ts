import test from 'ava';
import { fanOut } from '#src/base/fan-out.ts';
import { drained } from '../support/virtual.ts';

test('fanOut queries each node once, at most 32 at a time, and returns the responses in node order', async (t) => {
  const nodes = Array.from({ length: 70 }, (_, at) => `n${at}`);
  const asked: { node: string; answer: PromiseWithResolvers<number> }[] = [];
  const all = fanOut(nodes, (node) => {
    const answer = Promise.withResolvers<number>();
    asked.push({ node, answer });
    return answer.promise;
  });
  let answered = 0;
  for (; answered < nodes.length; await drained()) {
    t.true(asked.length > answered && asked.length - answered <= 32, 'the others wait');
    // The nodes respond in reverse order.
    for (const { node, answer } of asked.slice(answered).toReversed()) {
      const number = Number(node.slice(1));
      if (number % 10 === 3) answer.reject(new Error(`${node} is away`));
      else answer.resolve(number);
    }
    answered = asked.length;
  }
  const { answers, away } = await all;
  t.deepEqual(
    answers.map(({ node }) => node),
    nodes.filter((node) => !node.endsWith('3')),
  );
  t.true(answers.every(({ node, answer }) => node === `n${answer}`));
  t.deepEqual(
    away.map(({ error }) => (error as Error).message),
    ['n3', 'n13', 'n23', 'n33', 'n43', 'n53', 'n63'].map((node) => `${node} is away`),
  );
});
