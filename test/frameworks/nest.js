// A NestJS microservice (node nest.js serve), or a client that prints what the SQL responder answers.
// The client's argument is a module with its options.
require("reflect-metadata");
const { Controller, Module } = require("@nestjs/common");
const { NestFactory } = require("@nestjs/core");
const { ClientProxyFactory, EventPattern, MessagePattern, Transport } = require("@nestjs/microservices");
const { lastValueFrom } = require("rxjs");

const transport = (queue, more) =>
  ({ transport: Transport.RMQ, options: { urls: [process.env.BROKER_URL], queue, ...more } });

async function serve() {
  class Orders {
    placed(order) { console.log(`placed ${JSON.stringify(order)}`); }
    sum(numbers) { return numbers.reduce((a, b) => a + b); }
  }
  class App {}

  // Plain JavaScript has no decorator syntax.
  for (const [method, decorator] of [["placed", EventPattern("order.placed")], ["sum", MessagePattern({ cmd: "sum" })]])
    decorator(Orders.prototype, method, Object.getOwnPropertyDescriptor(Orders.prototype, method));
  Controller()(Orders);
  Module({ controllers: [Orders] })(App);
  await (await NestFactory.createMicroservice(App, transport("nest"))).listen();
}

async function ask() {
  const events = ClientProxyFactory.create(transport("sql_events"));
  const requests = ClientProxyFactory.create(transport("sql_requests", require(process.argv[2])));

  await lastValueFrom(events.emit("user.created", { name: "Zoë" }), { defaultValue: null });
  for (const parts of [4, 0])
    console.log(await lastValueFrom(requests.send("share", parts)).catch((error) => `failed: ${error}`));
  await Promise.all([events.close(), requests.close()]);
}

(process.argv[2] === "serve" ? serve : ask)();
