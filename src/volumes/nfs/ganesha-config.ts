/** The configuration of the NFS server of one volume (ganesha-config(8)). Pure. */
import { join } from 'node:path';
import { VolumeError } from '../volume-error.js';
import { loopbackAddressOf, SERVER_PORT } from './plan.js';

export interface Export {
  readonly volume: string;
  /** Grows when the volume moves: file handles of an earlier term mean nothing. */
  readonly term: number;
  /** The server's own files. */
  readonly directory: string;
  /** Whether clients may have locks from an earlier server of this term, and need a grace period to reclaim them. */
  readonly isRestart: boolean;
  /** Ganesha's major version. */
  readonly major?: number;
}

/** A keyword or an address, which Ganesha takes without quotes. */
interface Word {
  readonly word: string;
}
interface Block {
  readonly [key: string]: string | number | boolean | Word | Block;
}

const LEASE_S = 60;

export const exportPathIn = (directory: string) => join(directory, 'export');

export function ganeshaConfig({ volume, term, directory, isRestart, major = 0 }: Export): string {
  return emit({
    NFS_CORE_PARAM: {
      Bind_addr: { word: loopbackAddressOf(volume) },
      NFS_Port: SERVER_PORT,
      Protocols: 4,
      Enable_UDP: false,
      Enable_NLM: false,
      Enable_RQUOTA: false,
      RPC_Ioq_ThrdMax: 16,
      // Without this setting, the server would not start where it lacks CAP_SYS_RESOURCE, as in a container. Older
      // versions do not know the setting.
      ...(major >= 6 && { Allow_Set_Io_Flusher_Fail: true }),
    },
    NFSv4: {
      // The kernel takes servers with one owner for one server.
      Server_Owner: `${volume}.${term}`,
      Server_Scope: `${volume}.${term}`,
      RecoveryRoot: join(directory, 'recovery'),
      Graceless: !isRestart,
      Lease_Lifetime: LEASE_S,
      Grace_Period: LEASE_S,
      Only_Numeric_Owners: true,
    },
    NFS_KRB5: { Active_krb5: false },
    // Pods on this machine change the files behind the server's back, so it caches no directories or attributes.
    MDCACHE: { Dir_Chunk: 0 },
    EXPORT: {
      Export_Id: 1,
      Path: exportPathIn(directory),
      Pseudo: '/',
      Filesystem_Id: { word: `${term + 1}.1` },
      Access_Type: { word: 'RW' },
      Squash: { word: 'No_Root_Squash' },
      SecType: { word: 'sys' },
      Protocols: 4,
      Transports: { word: 'TCP' },
      PrivilegedPort: true,
      Attr_Expiration_Time: 0,
      FSAL: { Name: { word: 'VFS' } },
    },
    LOG: { Default_Log_Level: { word: 'WARN' } },
  });
}

const isWord = (value: Word | Block): value is Word => typeof value.word === 'string';

function emit(block: Block): string {
  return Object.entries(block)
    .map(([key, value]) => {
      if (typeof value === 'string') return `${key} = ${quoted(value)};\n`;
      if (typeof value !== 'object') return `${key} = ${value};\n`;
      return isWord(value) ? `${key} = ${value.word};\n` : `${key} {\n${emit(value)}}\n`;
    })
    .join('');
}

function quoted(text: string): string {
  if (/["\\\p{Cc}]/u.test(text)) throw new VolumeError(`the NFS server cannot use ${JSON.stringify(text)}`);
  return `"${text}"`;
}
