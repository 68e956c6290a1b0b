// @ts-check
// Moves a test file into a network namespace with only loopback. Ports are free there, and no program
// can reach another host.
import { spawnSync } from 'node:child_process';
import { networkInterfaces } from 'node:os';

const INSIDE = 'CONCLAVE_TEST_IN_NAMESPACE';
/** The PID namespace ends every process with the test file. */
const UNSHARE = [
  ...['--pdeathsig', 'KILL', 'unshare'],
  ...(process.getuid?.() === 0 ? [] : ['--map-root-user']),
  ...['--net', '--pid', '--mount-proc', '--kill-child'],
];

/**
 * Runs this file again in a namespace, and exits with its result. Returns true inside the namespace,
 * and false if none can be created.
 * @type {() => boolean}
 */
export function enterNamespace() {
  if (process.env[INSIDE]) {
    if (Object.keys(networkInterfaces()).join() !== 'lo') throw new Error(`${INSIDE} is set outside a namespace`);
    return true;
  }
  if (spawnSync('setpriv', [...UNSHARE, 'true']).status !== 0) return false;
  // The shell stays, as the process that reaps orphans.
  const script = 'PATH=$PATH:/usr/sbin ip link set lo up && "$@"; exit $?';
  const command = ['sh', '-c', script, 'sh', process.execPath, process.argv[1]];
  const env = { ...process.env, [INSIDE]: '1' };
  process.exit(spawnSync('setpriv', [...UNSHARE, ...command], { env, stdio: 'inherit' }).status ?? 1);
}
