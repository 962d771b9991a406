/** What the Compose files of real projects have shown. */
import assert from 'node:assert/strict';
import { translated } from './project.js';
import { stored } from '../../support/stored.js';

describe('a Compose file as projects publish it', () => {
  it('gets a warning if Docker would pull the image that it builds', () => {
    const warned = (more: string) =>
      /first try to pull/.test(JSON.stringify(translated(`services: {app: {build: ., ${more}}}`).warnings));
    const cases = ['image: example/app', 'image: app', 'image: example/app, pull_policy: build'];
    assert.deepEqual(cases.map(warned), [true, false, false]);
  });

  it("has its proxy with the host's network on the machine of its ports on 127.0.0.1", () => {
    const machines = {
      nodes: [{ metadata: { name: 'h2' } }, { metadata: { name: 'h1' } }].map(stored),
      pods: [],
      homes: [],
    };
    const services = '{proxy: {image: p, network_mode: host}, app: {image: a, ports: ["127.0.0.1:8080:80"]}}';
    const { pod } = translated(`services: ${services}`, {}, { machines });
    assert.match(JSON.stringify(pod('proxy').affinity), /"values":\["h2"\]/);
    assert.deepEqual(pod('proxy').affinity, pod('app').affinity);
  });
});
