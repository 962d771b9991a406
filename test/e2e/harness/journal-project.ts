/** A Compose project on three hosts whose two volumes have a journal, with a database as small as can be. */
import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { IN_SYNC_CONDITION, markOf } from '../../../src/api/storage/journal.js';
import { eventually } from '../../support/eventually.js';
import type { Json } from './api.js';
import type { Cluster } from './cluster.js';
import { commandLine, MAIN } from './program.js';

/** It acknowledges a number once both volumes have it on their disks. */
const composeFile = ({ size = '64m', options = '{}' }) => `
services:
  db:
    image: busybox:skein
    restart: always
    stop_grace_period: 1s
    x-skein: ${options}
    command:
      - sh
      - -c
      - |
        mkdir -p /www/cgi-bin && cd /www && ln -sf /data/rows /wal/log .
        cat >cgi-bin/append <<'END'
        #!/bin/sh
        for file in /wal/log /data/rows; do echo $$QUERY_STRING | dd of=$$file oflag=append conv=notrunc,fsync 2>/dev/null || exit; done
        printf 'Content-Type: text/plain\\r\\n\\r\\nok'
        END
        chmod +x cgi-bin/append && touch /data/rows /wal/log && trap exit TERM
        httpd -f -p 8080 & wait
    ports: ['8080:8080']
    volumes: [data:/data, wal:/wal]
volumes:
  data: {x-skein: {size: ${size}, journal: true}}
  wal: {x-skein: {size: 64m}}
`;

const NAMESPACE = '/api/v1/namespaces/notes';

export class JournalProject {
  /** A host that has neither the volumes nor their copies. */
  safe = 1;
  directory = '';

  constructor(private readonly cluster: Cluster) {}

  async up(settings: Parameters<typeof composeFile>[0] = {}): Promise<void> {
    this.directory ||= await mkdtemp(join(tmpdir(), 'skein-journal-'));
    await writeFile(join(this.directory, 'compose.yaml'), composeFile(settings));
    await this.compose('up');
  }

  async close(): Promise<void> {
    await rm(this.directory, { recursive: true, force: true });
  }

  get place() {
    return { address: this.cluster.agent(this.safe).address, port: 8080 };
  }

  async skein(...args: string[]): Promise<string> {
    const { lab } = this.cluster;
    const command = commandLine(MAIN, ...args, '--data-dir', lab.dataDir(this.safe));
    const { code, stdout, stderr } = await lab.exec(this.safe, command, { timeoutMs: 150_000 });
    assert.equal(code, 0, stdout + stderr);
    return stdout;
  }

  compose(...args: string[]): Promise<string> {
    return this.skein(...args, '-f', join(this.directory, 'compose.yaml'), '-p', 'notes');
  }

  async record(): Promise<Json> {
    const claims = await this.list(`${NAMESPACE}/persistentvolumeclaims`);
    const leases = await this.list('/apis/coordination.k8s.io/v1/namespaces/kube-system/leases');
    const names = claims.map(({ spec }) => `volume-${spec.volumeName}`);
    return leases.find(({ metadata, spec }) => names.includes(metadata.name) && spec.holderIdentity);
  }

  async pod(): Promise<Json> {
    return (await this.list(`${NAMESPACE}/pods`)).find(({ metadata }) => !metadata.deletionTimestamp);
  }

  /** Resolves with the hosts of the writer and of its copy, and makes the third the safe one. */
  async inSync(): Promise<{ writer: number; copy: number }> {
    let claims: Json[] = [];
    const probe = async () => {
      const lease = await this.record();
      claims = await this.list(`${NAMESPACE}/persistentvolumeclaims`);
      const [writer, copy] = [lease?.spec.holderIdentity, markOf(lease)?.node];
      const says = ({ status }: Json) =>
        status.conditions?.some(
          ({ type, message }: Json) =>
            type === IN_SYNC_CONDITION && message.startsWith(`nodes ${writer} and ${copy} have`),
        );
      return (
        claims.length === 2 && claims.every(says) && { writer: Number(writer.slice(1)), copy: Number(copy?.slice(1)) }
      );
    };
    const describe = () => JSON.stringify(claims.map(({ metadata, status }) => [metadata.annotations, status]));
    const { value } = await eventually('both claims are in sync', 120_000, probe, { describe });
    this.safe = 6 - value.writer - value.copy;
    return value;
  }

  async cutPower(host: number): Promise<void> {
    const { cluster } = this;
    await cluster.lab.cut(host);
    await cluster.agent(host).kill();
    await cluster.lab.run('kill', host);
  }

  async restorePower(host: number): Promise<void> {
    const { cluster } = this;
    await cluster.lab.run('reboot', host);
    await cluster.lab.heal(host);
    await cluster.agent(host).start();
    await cluster.allReady();
  }

  private async list(path: string): Promise<Json[]> {
    return (await (await this.cluster.api(this.safe)).get(path)).items;
  }
}
