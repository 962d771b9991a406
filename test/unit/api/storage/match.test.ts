import assert from 'node:assert/strict';
import type { Stored } from '../../../../src/api/object.js';
import { findMatchingVolume, type MatchOptions } from '../../../../src/api/storage/match.js';
import type { PersistentVolume, PersistentVolumeClaim } from '../../../../src/api/types/core-v1.js';
import { claim, onNode, refersTo, volume } from './objects.js';

const node = (name: string) => ({ name, labels: { 'kubernetes.io/hostname': name } });

/** Upstream's rules for which volume a claim gets, one a row. */
const TABLE: readonly [string, PersistentVolumeClaim, Stored<PersistentVolume>[], string | undefined, MatchOptions?][] =
  [
    [
      'the smallest that is large enough',
      claim('c', '5Gi'),
      [volume('1', '1Gi'), volume('9', '9Gi'), volume('6', '6Gi')],
      '6',
    ],
    ['none when all are too small', claim('c', '5Gi'), [volume('1', '1Gi')], undefined],
    [
      'one with all access modes it asks for, and rather no others',
      claim('c', '1Gi', { accessModes: ['ReadOnlyMany'] }),
      [
        volume('rwo'),
        volume('all', '1Gi', { accessModes: ['ReadOnlyMany', 'ReadWriteMany', 'ReadWriteOnce'] }),
        volume('two', '9Gi', { accessModes: ['ReadOnlyMany', 'ReadWriteOnce'] }),
      ],
      'two',
    ],
    ['none of another class', claim('c'), [volume('gold', '1Gi', { storageClassName: 'gold' })], undefined],
    [
      'one of its class by the old annotation',
      claim('c', '1Gi', { storageClassName: 'gold' }),
      [volume('gold', '1Gi', {}, { annotations: { 'volume.beta.kubernetes.io/storage-class': 'gold' } })],
      'gold',
    ],
    [
      'one with the labels it selects',
      claim('c', '1Gi', { selector: { matchLabels: { disk: 'ssd' } } }),
      [volume('plain'), volume('ssd', '8Gi', {}, { labels: { disk: 'ssd' } })],
      'ssd',
    ],
    ['none of another volume mode', claim('c', '1Gi', { volumeMode: 'Block' }), [volume('files')], undefined],
    [
      'the one that is kept for it, whatever suits better',
      claim('c'),
      [volume('free'), volume('kept', '9Gi', refersTo('c', ''))],
      'kept',
    ],
    ['none that is kept for another', claim('c'), [volume('kept', '1Gi', refersTo('d', ''))], undefined],
    [
      'none that was bound to an earlier claim of its name',
      claim('c'),
      [volume('old', '1Gi', refersTo('c', 'another'))],
      undefined,
    ],
    [
      'none that is going',
      claim('c'),
      [volume('v', '1Gi', {}, { deletionTimestamp: '2026-01-01T00:00:00Z' })],
      undefined,
    ],
    ['none that is released', claim('c'), [{ ...volume('v'), status: { phase: 'Released' } }], undefined],
    ['none without a node while it waits for its consumer', claim('c'), [volume('v')], undefined, { delayed: true }],
    ['the one kept for it even then', claim('c'), [volume('v', '1Gi', refersTo('c', ''))], 'v', { delayed: true }],
    [
      'one that the node reaches',
      claim('c'),
      [volume('a', '1Gi', onNode('a')), volume('b', '2Gi', onNode('b'))],
      'b',
      { delayed: true, node: node('b') },
    ],
    ['none that another claim of the pod gets', claim('c'), [volume('v')], undefined, { taken: new Set(['v']) }],
  ];

describe('matching a claim with volumes', () => {
  for (const [name, wanted, volumes, expected, options] of TABLE) {
    it(`gives ${name}`, () => {
      for (const order of [volumes, [...volumes].reverse()]) {
        assert.equal(findMatchingVolume(wanted, order, options)?.metadata.name, expected);
      }
    });
  }
});
