/** The agents' mesh in memory, for nodes without agents. As in the real one, a restarted member knows only those that run. */
import { EventEmitter } from 'node:events';
import { Duplex } from 'node:stream';
import type { MeshMember, PathMesh } from '../../../src/node/network/paths/mesh.js';

interface Member extends MeshMember {
  liveness: MeshMember['liveness'];
  attributes: Record<string, unknown>;
  observedHosts: readonly string[];
  readonly events: EventEmitter;
  readonly known: Set<string>;
  readonly streams: Set<Duplex>;
}

function streamPair(): readonly [Duplex, Duplex] {
  const end = (other: () => Duplex) =>
    new Duplex({
      read: () => undefined,
      write(chunk: Buffer, _, done) {
        // In two parts: a stream keeps no boundaries.
        for (const part of [chunk.subarray(0, 1), chunk.subarray(1)]) other().push(part);
        done();
      },
    }).on('close', () => other().destroy());
  const pair: readonly [Duplex, Duplex] = [end(() => pair[1]), end(() => pair[0])];
  return pair;
}

export class MemoryMesh {
  private readonly members = new Map<string, Member>();
  private readonly removed = new Set<string>();

  join(name: string, attributes: Record<string, unknown>, observedHosts: readonly string[]): PathMesh {
    const self: Member = {
      id: name,
      name,
      witness: false,
      liveness: 'alive',
      attributes,
      observedHosts,
      events: new EventEmitter(),
      known: new Set([name]),
      streams: new Set(),
    };
    this.members.set(name, self);
    for (const other of this.members.values()) {
      if (other.liveness === 'dead') continue;
      other.known.add(name);
      self.known.add(other.name);
    }
    this.changed();
    const on = (event: string, listener: Parameters<EventEmitter['on']>[1]) => {
      self.events.on(event, listener);
      return () => void self.events.off(event, listener);
    };
    return {
      peers: () => [...this.members.values()].filter(({ id }) => self.known.has(id) && !this.removed.has(id)),
      onChange: (listener) => on('change', listener),
      setAttribute: (key, value) => {
        if (JSON.stringify(value) === JSON.stringify(self.attributes[key])) return;
        self.attributes = { ...self.attributes, [key]: value };
        this.changed();
      },
      isRemoved: (id) => this.removed.has(id),
      send: (to, channel, message) => {
        const other = this.connected(self, to);
        setImmediate(() => other?.events.emit(`message ${channel}`, name, message));
        return other !== undefined;
      },
      onMessage: (channel, handler) => on(`message ${channel}`, handler),
      openStream: (to, protocol) => {
        const other = this.connected(self, to);
        if (!other) return Promise.reject(new Error(`${to} is not connected`));
        const [near, far] = streamPair();
        self.streams.add(near);
        other.streams.add(far);
        if (!other.events.emit(`stream ${protocol}`, name, far)) far.destroy();
        return Promise.resolve(near);
      },
      onStream: (protocol, handler) => on(`stream ${protocol}`, handler),
    };
  }

  leave(name: string): void {
    const member = this.members.get(name);
    if (!member) return;
    member.liveness = 'dead';
    for (const stream of member.streams) stream.destroy();
    this.changed();
  }

  remove(name: string): void {
    this.removed.add(name);
    this.changed();
  }

  private connected(self: Member, to: string): Member | undefined {
    const other = this.members.get(to);
    return other?.liveness === 'alive' && !this.removed.has(to) && !this.removed.has(self.id) ? other : undefined;
  }

  private changed(): void {
    for (const { events } of this.members.values()) events.emit('change');
  }
}
