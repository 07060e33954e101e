// Calls the node that serves the page. The token of a login lives in this module alone: no cookie, no storage.

const timeoutMilliseconds = 10_000;
const prefetchMilliseconds = 2000;

/** Code has the status codes of gRPC that pages tell apart. */
export const Code = Object.freeze({ unknown: 2, deadlineExceeded: 4, permissionDenied: 7, outOfRange: 11, unavailable: 14, unauthenticated: 16 });

/** APIError is a call that failed. unreachable is true if the node has not answered at all. */
export class APIError extends Error {
  constructor(code, message, { unreachable = false } = {}) {
    super(message);
    Object.assign(this, { name: 'APIError', code, unreachable });
  }
}

/**
 * events has "trouble" whenever a call finds the node unreachable, or the caller without an identity. It has "live" whenever the node has
 * answered a heartbeat and is ready.
 */
export const events = new EventTarget();

let token = '';
const prefetched = new Map(); // {answer, askedAt} by method

export function setToken(text) {
  token = text;
  prefetched.clear();
}

export function hasToken() {
  return token !== '';
}

/** call calls a method of the service Cluster: await call('ListShards', {id: '7'}, {signal}). */
export function call(method, request = {}, options = {}) {
  const early = prefetched.get(method);
  prefetched.delete(method);
  const usable = early && Object.keys(request).length === 0 && Date.now() - early.askedAt < prefetchMilliseconds;
  return usable ? early.answer : postJSON(`api/${method}`, request, options);
}

/**
 * prefetch calls a method with an empty request, in place of the next such call if that comes soon. It resolves to the answer, or to
 * undefined: an error is left to that call.
 */
export function prefetch(method) {
  const answer = postJSON(`api/${method}`, {}, {});
  prefetched.set(method, { answer, askedAt: Date.now() });
  return answer.catch(() => undefined);
}

/** etcd calls etcd's API: await etcd('kv/range', {key: toBase64(key)}, {signal}). */
export function etcd(path, request = {}, options = {}) {
  return postJSON(`../v3/${path}`, request, options);
}

/**
 * etcdStream yields the results of a streaming call like 'watch', until the signal or the node ends it. It has no timeout. The request
 * may be an array of several.
 */
export async function* etcdStream(path, request, { signal } = {}) {
  let reader;
  try {
    reader = (await post(`../v3/${path}`, request, signal)).body.pipeThrough(new TextDecoderStream()).getReader();
    for (let rest = ''; ; ) {
      const { done, value } = await reader.read();
      if (done) return;
      const lines = value.split('\n');
      lines[0] = rest + lines[0];
      rest = lines.pop();
      for (const line of lines.filter(Boolean)) {
        const { result, error } = JSON.parse(line);
        if (error) throw new APIError(error.code, error.message);
        yield result;
      }
    }
  } catch (error) {
    throw failure(error, signal);
  } finally {
    reader?.cancel().catch(() => {}); // it has failed already
  }
}

// postJSON throws an APIError, or the signal's reason. The option timeout is in milliseconds.
async function postJSON(url, request, { signal, timeout = timeoutMilliseconds }) {
  const deadline = AbortSignal.timeout(timeout);
  const headers = { 'Grpc-Timeout': `${Math.round(timeout * 0.9)}m` }; // so the node's answer, or its reason, comes in time
  try {
    return await (await post(url, request, signal ? AbortSignal.any([signal, deadline]) : deadline, headers)).json();
  } catch (error) {
    throw failure(deadline.aborted ? new APIError(Code.deadlineExceeded, `no response within ${timeout / 1000} s`, { unreachable: true }) : error, signal);
  }
}

async function post(url, request, signal, moreHeaders) {
  const headers = { ...moreHeaders, 'Content-Type': 'application/json', ...(token && { Authorization: token }) };
  const lines = [request].flat().map((message) => JSON.stringify(message));
  const response = await fetch(url, { method: 'POST', headers, body: lines.join('\n'), signal });
  if (response.ok) return response;
  if (response.status === 403 && response.headers.get('Content-Type')?.startsWith('text/plain')) {
    throw new APIError(Code.unknown, (await response.text()).trim().slice(0, 400)); // about the Origin or the Host, which a proxy may change
  }
  const body = await response.json().catch(() => ({})); // a proxy may answer with a page of its own
  const { code, message } = typeof body.error === 'object' ? body.error : body;
  if (message) throw new APIError(code, message);
  throw new APIError(Code.unknown, `the server returned HTTP status ${response.status}`, { unreachable: response.status >= 502 });
}

function failure(error, signal) {
  if (signal?.aborted) return signal.reason;
  if (!(error instanceof APIError)) error = new APIError(Code.unavailable, 'the node is unreachable', { unreachable: true });
  if (error.unreachable || error.code === Code.unauthenticated || error.message.endsWith('user name is empty')) {
    events.dispatchEvent(new Event('trouble'));
  }
  return error;
}

/** isOutage reports whether a call has failed because a node or a shard is unavailable, so that it may succeed later. */
export function isOutage(error) {
  return error.unreachable || error.code === Code.unavailable || error.code === Code.deadlineExceeded;
}

// The ways in which etcd's API, gRPC and Go say that a request has waited in vain.
const timedOut = /etcdserver: (request timed out|no leader)|context deadline exceeded|DeadlineExceeded/;

/** errorText returns what went wrong, as a clause for people. */
export function errorText(error) {
  if (error.code === Code.permissionDenied) return 'you do not have permission to view this';
  if (timedOut.test(error.message)) return 'the cluster did not respond in time, and a shard may have lost quorum';
  return error.message.replace(/^(rpc error: code = \w+ desc = )?(etcdserver: )?/, '');
}
