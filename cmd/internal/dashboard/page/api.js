// Requests to hamgr. They go to where the page comes from, which passes them on.

const usual = 10000; // ms: enough for hamgr dashboard to switch to another host
const long = 40000; // ms for a request that hosts have to work on

// Refusal is what the API says when it does not do something, or what is to be said when nobody answers.
export class Refusal extends Error {
  constructor({code, message, advice, accept, remedy}) {
    super(message);
    this.code = code;
    this.advice = advice || '';
    this.accept = accept; // the risks that need consent, if that is the cause
    this.remedy = remedy; // how to avoid them
  }

  // away: hamgr was not asked, or has not answered.
  get away() {
    return ['unreachable', 'outcome-unknown', 'gone'].includes(this.code);
  }
}

async function request(method, path, body, patience) {
  const init = {method, headers: {}, signal: AbortSignal.timeout(patience), redirect: 'error'};
  if (method !== 'GET') {
    init.headers = {'Content-Type': 'application/json', 'X-Hamgr-Page': '1'};
    init.body = JSON.stringify(body ?? null);
  }
  let answer;
  let data;
  try {
    answer = await fetch(path, init);
    data = await answer.json();
  } catch (e) {
    if (answer && e instanceof SyntaxError) {
      throw new Refusal({
        code: 'failed',
        message: `invalid response from hamgr (HTTP ${answer.status})`,
        advice: 'check that the versions are compatible',
      });
    }
    if (e.name === 'TimeoutError') throw new Refusal({code: 'outcome-unknown', message: 'the request timed out'});
    throw new Refusal({
      code: 'gone',
      message: 'the browser cannot reach the hamgr dashboard command',
      advice: 'if this lasts, run it again, on another host if necessary, and open the URL that it prints',
    });
  }
  if (answer.ok) return data;
  throw new Refusal(
    data && data.error ? data.error : {code: 'failed', message: `hamgr returned HTTP ${answer.status}`},
  );
}

export const get = (path, patience = usual) => request('GET', path, undefined, patience);
export const post = (path, body) => request('POST', path, body, long);
export const order = (method, path, body, patience = long) => beforeLeaving(request(method, path, body, patience));

// beforeLeaving makes the browser ask before it leaves the page, until some work has ended that would be lost with the page.
export async function beforeLeaving(work) {
  const object = (e) => e.preventDefault();
  addEventListener('beforeunload', object);
  try {
    return await work;
  } finally {
    removeEventListener('beforeunload', object);
  }
}

export const guestPath = (name) => '/v1/protections/' + encodeURIComponent(name);
export const hostPath = (name) => '/v1/nodes/' + encodeURIComponent(name);

export const pause = (ms) => new Promise((done) => setTimeout(done, ms));
