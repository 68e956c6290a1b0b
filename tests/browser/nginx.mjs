// Runs nginx with a configuration of `docs/proxies.md` in front of some nodes.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { eventually } from './node.mjs';
import { freePort } from './ports.mjs';

const MANUAL = readFileSync(new URL('../../docs/proxies.md', import.meta.url), 'utf8');
const [AT_ROOT, LOCATION] = [...MANUAL.matchAll(/```nginx\n(.*?)```/gs)].map(([, text]) => text);

/** Starts nginx for three nodes, at `/` or under the manual's path. Returns its `url` and `stop`.
 * With `streamsTo`, that node gets all event streams. */
export async function startNginx(nodes, { isUnderPath, streamsTo }) {
  const [port, folder] = [await freePort(), mkdtempSync(join(tmpdir(), 'conclave-nginx-'))];
  // As root, nginx runs its workers as another user.
  chmodSync(folder, 0o755);
  const streams = streamsTo ? `location /api/events { proxy_pass http://127.0.0.1:${streamsTo.port}; proxy_set_header Host $http_host; proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for; }` : '';
  const server = (isUnderPath ? AT_ROOT.replace(/location \/ \{.*?\}.*?\}/s, () => LOCATION) : AT_ROOT)
    .replace(/:1100(\d)/g, (_, at) => `:${nodes[at].port}`)
    .replace('location / {', (own) => `${streams} ${own}`)
    .replace(':8080', `:${port}`);
  const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path ${name};`);
  const whole = `daemon off; pid pid; events {} http { access_log off; ${temporary.join(' ')} ${server} }`;
  writeFileSync(join(folder, 'nginx.conf'), whole);
  const env = { ...process.env, PATH: `${process.env.PATH}:/usr/sbin` };
  const child = spawn('nginx', ['-p', folder, '-e', 'error.log', '-c', 'nginx.conf'], { env, stdio: 'inherit' });
  const ended = once(child, 'exit');
  const url = `http://127.0.0.1:${port}${isUnderPath ? '/conclave' : ''}`;
  await eventually('nginx answers', async () => (await fetch(`${url}/readyz`)).ok);
  return {
    url,
    async stop() {
      child.kill();
      await ended;
      rmSync(folder, { recursive: true, force: true });
    },
  };
}
