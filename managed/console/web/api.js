// The calls of statements.sql.  Every value is text or a boolean, and no payload is ever parsed here.

import { sqlLiteral } from "./text.js";

// The console ends each of its waits sooner, so only a frozen console or tunnel takes this long.
const REQUEST_MS = 120_000;
const STATEMENT_TIMEOUT = "57014";

/** An error of PostgreSQL, or one of the console in the same form. */
export class Failure extends Error {
  /** @param {{ message: string, code?: string, detail?: string, hint?: string, ms?: number }} fields */
  constructor({ message, code = "", detail = "", hint = "", ms = 0 }) {
    super(message);
    this.code = code;
    this.detail = detail;
    this.hint = hint;
    this.ms = ms;
  }

  /** @param {unknown} error */
  static of(error) {
    return error instanceof Failure ? error : new Failure({ message: String(error) });
  }
}

/** @type {Database[]} */
export const databases = [];
export const settings = { isReadOnly: true, maxRequestBytes: 0 };
/** @type {Map<string, { sql: string, writes: boolean }>} */
const statements = new Map();
// Each tab keeps the token with which it began.  A later console may number its databases otherwise.
let token = "";

/**
 * @param {string} path
 * @param {Blob} body
 * @param {boolean} writes
 */
async function post(path, body, writes) {
  let response, text;
  try {
    const headers = { Authorization: `Bearer ${token}` };
    response = await fetch(path, { method: "POST", headers, body, signal: AbortSignal.timeout(REQUEST_MS) });
    text = await response.text();
  } catch {
    throw new Failure({
      message: "acemq-relay console does not answer.",
      code: "08006",
      hint: writes ? "The call may or may not have taken effect. Look again before you repeat it." : "",
    });
  }
  if (!response.ok) throw new Failure({ message: text });
  const answer = JSON.parse(text);
  if (answer.error) throw new Failure({ ...answer.error, ms: answer.ms });
  return answer;
}

export class Database {
  /** @type {Promise<unknown>} */
  #lastTurn = Promise.resolve();

  /**
   * @param {number} number
   * @param {string} name
   */
  constructor(number, name) {
    this.number = number;
    this.name = name;
  }

  /**
   * One request at a time, so that a slow database takes only one of the browser's six connections.
   * @template T
   * @param {() => Promise<T>} request
   */
  inTurn(request) {
    const answer = this.#lastTurn.then(request);
    this.#lastTurn = answer.catch(() => {});
    return answer;
  }
}

/**
 * A statement with its parameters, for one database.
 * @template {keyof Rows} [Name=keyof Rows]
 */
export class Call {
  /**
   * @param {Database} db
   * @param {Name} name
   * @param {string[]} values
   */
  constructor(db, name, ...values) {
    this.db = db;
    this.name = name;
    this.values = values;
  }

  get #statement() {
    const statement = statements.get(this.name);
    if (!statement) throw new Error(`There is no statement ${this.name}.`);
    return statement;
  }

  /** The same for psql. */
  get sql() {
    return `${this.#statement.sql.replace(/\$(\d)/g, (_, place) => sqlLiteral(this.values[place - 1] ?? ""))};`;
  }

  /** @returns {Promise<{ rows: Rows[Name][], warning: string, ms: number }>} */
  async run() {
    if (this.values.some((value) => value.includes("\0") || !value.isWellFormed())) {
      throw new Failure({ message: "PostgreSQL cannot take a zero byte or half a surrogate pair." });
    }
    const body = new Blob(this.values.map((value) => `${value}\0`));
    if (body.size > settings.maxRequestBytes) {
      throw new Failure({ message: `A request may have at most ${settings.maxRequestBytes / 2 ** 20} MB.` });
    }
    return this.db.inTurn(() => post(`call/${this.db.number}/${this.name}`, body, this.#statement.writes));
  }
}

/** Reads from one database, and remembers its calls, so that a card can show its SQL. */
export class Reader {
  /** @type {Call[]} */
  calls = [];
  /** The milliseconds that the server has spent on them, without the waits that have ended in an error. */
  cost = 0;

  /** @param {Database} db */
  constructor(db) {
    this.db = db;
  }

  /**
   * @template {keyof Rows} Name
   * @param {Name} name
   * @param {string[]} values
   */
  async rows(name, ...values) {
    const call = new Call(this.db, name, ...values);
    this.calls.push(call);
    try {
      const { rows, ms } = await call.run();
      this.cost += ms;
      return rows;
    } catch (error) {
      if (error instanceof Failure && error.code === STATEMENT_TIMEOUT) this.cost += error.ms;
      throw error;
    }
  }

  /**
   * For a statement that always returns one row.
   * @template {keyof Rows} Name
   * @param {Name} name
   * @param {string[]} values
   */
  async row(name, ...values) {
    const [row] = await this.rows(name, ...values);
    if (!row) throw new Failure({ message: `The statement ${name} has returned no row.` });
    return row;
  }
}

/**
 * Databases of equal names get their server's address, and if that is equal too, their place on the command line.
 * @param {{ name: string, host: string, port: string }[]} described
 */
function distinctNames(described) {
  /** @type {(names: string[], addition: (i: number) => string) => string[]} */
  const tellApart = (names, addition) =>
    names.map((name, i) => (names.indexOf(name) === names.lastIndexOf(name) ? name : `${name} ${addition(i)}`));
  const servers = described.map(({ host, port }) => `on ${host || "localhost"}${port && `:${port}`}`);
  const names = described.map(({ name }) => name);
  return tellApart(
    tellApart(names, (i) => servers[i] ?? ""),
    (i) => `(${i + 1})`,
  );
}

/** @param {string} text  The file statements.sql. */
function readStatements(text) {
  for (const section of text.split(/^-- @/m).slice(1)) {
    const [mark = "", ...lines] = section.trim().split("\n");
    const [kind, name = ""] = mark.split(" ");
    statements.set(name, { sql: lines.filter((line) => !line.startsWith("--")).join("\n"), writes: kind !== "read" });
  }
}

/** @param {string} printedToken */
export async function connect(printedToken) {
  token = printedToken;
  const { databases: described, ...given } = await post("setup", new Blob(), false);
  Object.assign(settings, given);
  databases.push(...distinctNames(described).map((name, number) => new Database(number, name)));
  readStatements(await (await fetch("statements.sql")).text());
}
