/**
 * The AppArmor profile for `RuntimeDefault` on machines where neither Docker nor containerd's CRI plugin has loaded
 * theirs.
 */
import { errorText } from '../../../base/log.js';
import { runOrThrow, type Command } from '../../../platform/host/command.js';
import { RuntimeError } from '../runtime.js';

const NAME = 'skein-default';

/**
 * Allows what an ordinary container does; denies mounting, and writing to the kernel's settings even where they are
 * mounted writable.
 */
export const APPARMOR_PROFILE = `profile ${NAME} flags=(attach_disconnected,mediate_deleted) {
  file,
  network,
  unix,
  capability,
  umount,
  deny mount,

  signal (receive),
  signal (send) peer=${NAME}{,//&*},
  ptrace (readby, tracedby),
  ptrace (read, trace) peer=${NAME}{,//&*},

  deny /proc/{kcore,kmem,mem,sysrq-trigger} rwklx,
  deny /proc/{acpi,asound,bus,fs,irq,scsi}/** w,
  deny /proc/sys/{abi,debug,dev,fs,user,vm}/** w,
  deny /proc/sys/kernel/{[^s]*,s[^h]*,*/**} w,
  deny /sys/{block,bus,class,dev,devices,kernel,module,power}/** wklx,
  deny /sys/fs/[^c]*/** wklx,
  deny /sys/{firmware,kernel/security,devices/virtual/powercap}/** rwklx,
}
`;

/** Loads the profile into the kernel and returns its name. */
export async function loadDefaultProfile(command: Command): Promise<string> {
  try {
    await runOrThrow(command, 'apparmor_parser', ['--replace', '--skip-cache'], { input: APPARMOR_PROFILE });
    return NAME;
  } catch (error) {
    const text = `cannot enforce the AppArmor profile RuntimeDefault (is the package apparmor installed?): ${errorText(error)}`;
    throw new RuntimeError('ERR_CREATE_CONTAINER', text, { cause: error });
  }
}
