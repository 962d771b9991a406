import assert from 'node:assert/strict';
import { checkArchitecture, forNodes } from '../../../src/cli/compose/platforms.js';

const build = (...args: string[]) => ({ service: 'web', tag: 'web', args, variables: {}, env: {} }) as never;
const nodes = (...names: string[]) => ({ names, isComplete: true });

describe('the platform of a build', () => {
  it('is that of most nodes if none has the CPU of the laptop', () => {
    assert.deepEqual(forNodes(build('--', '.'), nodes('amd64', 'arm'), 'arm64').args, [
      '--platform=linux/amd64',
      '--',
      '.',
    ]);
  });

  it('is left alone if a node has that CPU, if the file names one, or if no node is known', () => {
    assert.deepEqual(forNodes(build(), nodes('amd64', 'arm64'), 'arm64').args, []);
    assert.deepEqual(forNodes(build('--platform=linux/arm'), nodes('amd64'), 'arm64').args, ['--platform=linux/arm']);
    assert.deepEqual(forNodes(build(), nodes(), 'arm64').args, []);
  });

  it('is refused if no node can run the image', () => {
    for (const one of [build(), build('--platform=linux/arm64')])
      assert.throws(() => checkArchitecture(one, 'arm64', nodes('amd64')), /for arm64, and the nodes are amd64/);
    assert.equal(checkArchitecture(build(), 'amd64', nodes('amd64')), undefined);
    assert.equal(checkArchitecture(build('--platform=linux/386'), '386', nodes('amd64')), undefined);
  });

  it('gets a warning if only some nodes can, or if not all are known', () => {
    for (const known of [nodes('amd64', 'arm64'), { names: ['amd64'], isComplete: false }])
      assert.match(checkArchitecture(build(), 'arm64', known) ?? '', /runs only on arm64 nodes/);
  });
});
