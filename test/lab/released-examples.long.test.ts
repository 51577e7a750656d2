import { testReleasedExamples } from './released-examples.ts';

testReleasedExamples('minutes');
