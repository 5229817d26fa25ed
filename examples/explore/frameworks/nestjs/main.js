// Copies orders to invoices with the defaults of a NestJS microservice, on KafkaJS.
import process from "node:process";
import { Controller, Module } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { ClientKafka, EventPattern, Transport } from "@nestjs/microservices";
import { lastValueFrom } from "rxjs";

const client = { brokers: process.env.KAFKA_BOOTSTRAP_SERVERS.split(",") };
const producer = new ClientKafka({ client, producerOnlyMode: true });

class Orders {
  /** @param {string} order */
  async copy(order) {
    await lastValueFrom(producer.emit("invoices", order));
  }
}
class Billing {}

// Node.js has no decorator syntax, so the decorators are called as functions.
const method = Object.getOwnPropertyDescriptor(Orders.prototype, "copy");
EventPattern("orders")(Orders.prototype, "copy", method);
Controller()(Orders);
Module({ controllers: [Orders] })(Billing);

const app = await NestFactory.createMicroservice(Billing, {
  transport: Transport.KAFKA,
  options: { client, consumer: { groupId: "billing" }, subscribe: { fromBeginning: true } },
});
await app.listen();
