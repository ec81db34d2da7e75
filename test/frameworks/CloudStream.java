// A service with Spring Cloud Stream, whose two functions answer the same order.
package com.shop;

import java.util.function.Function;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;

record Order(long id, String state) {}

@SpringBootApplication
class CloudStream {
    @Bean
    Function<Order, Order> pay() {
        return order -> new Order(order.id(), "paid");
    }

    @Bean
    Function<Order, Order> ship() {
        return order -> new Order(order.id(), "shipped");
    }

    public static void main(String[] args) {
        System.setProperty("spring.main.web-application-type", "none");
        System.setProperty("spring.cloud.function.definition", "pay;ship");
        for (var function : new String[] {"pay", "ship"}) {
            var binding = "spring.cloud.stream.bindings." + function;
            System.setProperty(binding + "-in-0.destination", "orders");
            System.setProperty(binding + "-in-0.group", function);
            System.setProperty(binding + "-out-0.destination", "results");
        }
        SpringApplication.run(CloudStream.class, args);
        System.out.println("listening");
    }
}
