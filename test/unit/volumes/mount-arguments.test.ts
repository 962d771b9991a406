import assert from 'node:assert/strict';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { nfsSource, parseMountOptions, tmpfsSize } from '../../../src/volumes/mount-arguments.js';
import { relativeSegments } from '../../../src/volumes/safe-paths.js';
import { VolumeError } from '../../../src/volumes/volume-error.js';

const textOf = (...parts: string[]) => fc.string({ unit: fc.constantFrom(...parts), maxLength: 8 });

describe('arguments of mount', () => {
  it('take the options that manifests use', () => {
    const context = 'context="system_u:object_r:nfs_t:s0:c1,c2"';
    assert.deepEqual(parseMountOptions(['nfsvers=4.1,hard', ' _netdev', '', 'sec=krb5:krb5i', context]), [
      'nfsvers=4.1',
      'hard',
      '_netdev',
      'sec=krb5:krb5i',
      context,
    ]);
  });

  it('refuse options that change the operation or swallow the next one', () => {
    for (const option of ['bind', 'hard,remount', 'X-mount.mkdir', 'helper=x', 'a="b', 'a\nb', '-o', 'a b', 'a\0']) {
      assert.throws(() => parseMountOptions([option]), VolumeError, option);
    }
  });

  it('keep every option apart in the list, whatever the entries are', async () => {
    const entries = fc.array(textOf('a', 'bind', '=', ',', '"', ' ', '\n', '-', '\0'), { maxLength: 3 });
    await fc.assert(
      fc.property(entries, (given) => {
        let options: string[];
        try {
          options = parseMountOptions([...given, 'ro']);
        } catch (error) {
          return error instanceof VolumeError;
        }
        // As libmount splits: at commas outside of double quotes.
        assert.deepEqual(options.join(',').match(/(?:"[^"]*"?|[^,"])+/g), options);
        return options.at(-1) === 'ro' && !options.includes('bind');
      }),
      { numRuns: 2_000 },
    );
  });

  it('name an NFS export that cannot be read as a flag', () => {
    assert.equal(nfsSource('[2001:db8::1]', '/a b'), '[2001:db8::1]:/a b');
    for (const server of ['-oremount', '', '/dev/sda', 'a b', 'a:/b', 'a,b', '[a]']) {
      assert.throws(() => nfsSource(server, '/'), /invalid NFS server/, server);
    }
    for (const path of ['export', '/a\nb']) assert.throws(() => nfsSource('nas', path), /invalid NFS path/);
  });

  it('give a tmpfs a size in digits', () => {
    assert.deepEqual([1e30, 4096, 0, -1].map(tmpfsSize), [['size=9007199254740991'], ['size=4096'], [], []]);
  });
});

describe('a relative path from an API object', () => {
  it('stays below its start, or is refused', async () => {
    await fc.assert(
      fc.property(textOf('a', '.', '..', '/', '\0'), (path) => {
        const segments = relativeSegments(path);
        return !segments || `${join('/volume', ...segments)}/`.startsWith('/volume/');
      }),
      { numRuns: 2_000 },
    );
  });
});
