// A service with Spring AMQP, which the test completes with the manual's configuration and queue.
// It listens, or with the argument "ask" prints what the SQL responder answers.
package com.shop;

import org.springframework.amqp.AmqpException;
import org.springframework.amqp.core.*;
import org.springframework.amqp.rabbit.annotation.*;
import org.springframework.amqp.rabbit.core.RabbitTemplate;
import org.springframework.amqp.rabbit.listener.api.RabbitListenerErrorHandler;
import org.springframework.amqp.support.converter.*;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.rabbitmq.autoconfigure.RabbitTemplateCustomizer;
import org.springframework.context.annotation.*;
import org.springframework.core.ParameterizedTypeReference;
import org.springframework.stereotype.Component;

record Order(long id) {}

record Article(String sku) {}

record Price(Integer cents) {}

@Component
@RabbitListener(queues = "spring")
class ByTypeHeader {
    @RabbitHandler
    void handle(Order order) {
        System.out.println("handled " + order);
    }
}

@SpringBootApplication
class SpringAmqp {
    @RabbitListener(queues = "shipping")
    void ship(Order order) {
        System.out.println("shipped " + order);
    }

    @RabbitListener(queues = "charge", errorHandler = "replyWithError")
    Price charge(Price price) {
        if (price.cents() > 100) {
            throw new IllegalStateException("card declined");
        }
        return price;
    }

    static void ask(RabbitTemplate template, String sku) {
        try {
            var type = new ParameterizedTypeReference<Price>() {};
            System.out.println(sku + ": " + template.convertSendAndReceiveAsType("quotes", new Article(sku), type));
        } catch (AmqpException error) {
            System.out.println(sku + " failed: " + error.getMessage());
        }
    }

    public static void main(String[] args) {
        var context = SpringApplication.run(SpringAmqp.class, "--spring.rabbitmq.template.reply-timeout=60s");
        context.getBean(AmqpAdmin.class).declareQueue(PRINTED_QUEUE);
        if (args.length > 0) {
            ask(context.getBean(RabbitTemplate.class), "gold");
            ask(context.getBean(RabbitTemplate.class), "tea");
            context.close();
        }
    }
}
