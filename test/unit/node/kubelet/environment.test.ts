import assert from 'node:assert/strict';
import { ContainerConfigError, environmentOf, expand, expandAll } from '../../../../src/node/kubelet/environment.js';
import type { DownwardFacts } from '../../../../src/volumes/mounts/downward.js';
import type { ObjectSource } from '../../../../src/volumes/mounts/object-source.js';
import { stored } from '../../../support/stored.js';

describe('expansion of variables', () => {
  const lookup = (name: string) => (name === 'A' ? 'x' : undefined);

  it('replaces known names and leaves the rest as written', () => {
    assert.equal(expand('$(A) $(B) $$(A) $(A $$', lookup), 'x $(B) $(A) $(A $');
    const unclosed = '$('.repeat(500_000);
    assert.equal(expand(unclosed, lookup), unclosed);
  });

  it('refuses variables that double each other', async () => {
    const env = Array.from({ length: 60 }, (_, i) => ({ name: `V${i}`, value: `$(V${i - 1})$(V${i - 1})` }));
    const objects = { services: () => Promise.resolve([]) } as unknown as ObjectSource;
    const made = environmentOf(
      stored({ metadata: { namespace: 'default' } }),
      { name: 'c', env },
      objects,
      {} as DownwardFacts,
    );
    await assert.rejects(made, ContainerConfigError);
  });

  it('refuses arguments that repeat a long variable', () => {
    const words = Array.from({ length: 100_000 }, () => '-$(A)');
    assert.throws(() => expandAll(words, [['A', 'x'.repeat(100_000)]]), ContainerConfigError);
  });
});
