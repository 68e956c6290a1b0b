// Puts, gets, lists, transacts and looks at a lock with the generated types in `api.d.ts`.
import createClient from "openapi-fetch";
import type { paths } from "./api.js";

function check(actual: unknown, expected: unknown): void {
  if (actual !== expected) throw new Error(`expected ${expected}, got ${actual}`);
}

const client = createClient<paths>({ baseUrl: "http://localhost:11000" });
const params = { path: { key: "typescript/a" } };

const written = await client.PUT("/api/keys/{key}", {
  params,
  body: "Zürich",
  bodySerializer: (text) => text,
  headers: { "Content-Type": "text/plain" },
});
check(written.data?.created, true);
check((await client.GET("/api/keys/{key}", { params, parseAs: "text" })).data, "Zürich");

// biome-ignore lint/suspicious/noThenProperty: a field of the API
const transacted = await client.POST("/api/txn", { body: { then: [{ op: "put", key: "typescript/b", value: "1" }] } });
check(transacted.data?.succeeded, true);
const { data: page } = await client.GET("/api/keys", { params: { query: { prefix: "typescript/" } } });
check(typeof page === "object" && "keys" in page && page.keys.length, 2);

const lock = { path: { name: "typescript" } };
const grant = await client.POST("/api/locks/{name}", { params: lock, body: { owner: "me" } });
const { data: shown } = await client.GET("/api/locks/{name}", { params: { ...lock, query: { show: true } } });
check(shown && "token" in shown && shown.token, grant.data?.token);
check((await client.POST("/api/locks/{name}", { params: lock, body: {} })).error?.code, "lock_held");
