import assert from 'node:assert/strict';
import type { PodSpec } from '../../../../src/api/types/core-v1.js';
import { FieldErrors } from '../../../../src/api/validation/field-errors.js';
import { validateOs } from '../../../../src/api/validation/pod-os.js';

const [WINDOWS, LINUX] = [{ os: { name: 'windows' } }, { os: { name: 'linux' } }];
const container = (securityContext: object) => ({ containers: [{ name: 'c', securityContext }] });
const options = (windowsOptions: object) => ({ securityContext: { windowsOptions } });

function problems(spec: object): string[] {
  const errors = new FieldErrors();
  validateOs(errors, 'spec', spec as PodSpec);
  return errors.list.map(({ field, message }) => `${field}: ${message}`);
}

const INVALID: readonly [what: string, spec: object, problem: RegExp][] = [
  ['an unknown system', { os: { name: 'plan9' } }, /^spec.os: Unsupported value: "plan9"/],
  [
    'a user ID on Windows',
    { ...WINDOWS, ...container({ runAsUser: 0 }) },
    /\[0\].securityContext.runAsUser: Forbidden/,
  ],
  ["the host's processes on Windows", { ...WINDOWS, hostPID: true }, /^spec.hostPID: Forbidden/],
  ['Windows options on Linux', { ...LINUX, ...options({}) }, /cannot be set for a linux pod$/],
  ['a user name with two backslashes', options({ runAsUserName: 'a\\b\\c' }), /more than one backslash$/],
  ['a domain without a user', options({ runAsUserName: 'domain\\' }), /User cannot be empty$/],
  ['an empty credential', options({ gmsaCredentialSpec: '' }), /cannot be an empty string$/],
  [
    "a host process without the host's network",
    container({ windowsOptions: { hostProcess: true } }),
    /^spec.hostNetwork: /,
  ],
  [
    'a container that contradicts its pod about hostProcess',
    { hostNetwork: true, ...options({ hostProcess: false }), ...container({ windowsOptions: { hostProcess: true } }) },
    /hostProcess value must be identical if both are specified, was false$/,
  ],
  [
    'host processes beside other containers',
    { hostNetwork: true, initContainers: [{ name: 'i' }], ...container({ windowsOptions: { hostProcess: true } }) },
    /all containers must be HostProcess containers$/,
  ],
];

describe("a pod's operating system", () => {
  it('accepts a Windows pod with host processes and a domain user', () => {
    const windowsOptions = { hostProcess: true, runAsUserName: 'NT AUTHORITY\\SYSTEM', gmsaCredentialSpecName: 'web' };
    assert.deepEqual(problems({ ...WINDOWS, hostNetwork: true, ...options(windowsOptions), ...container({}) }), []);
  });

  for (const [what, spec, problem] of INVALID) {
    it(`refuses ${what}`, () => {
      const found = problems(spec);
      assert.equal(found.length, 1, found.join('\n'));
      assert.match(found[0] ?? '', problem);
    });
  }
});
