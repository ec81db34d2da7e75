namespace Shop;

public record OrderPlaced(long Id);

public record OrderCancelled(long Id);

public record OrderPaid(long Id, decimal Total);

public interface IEvent;

public record PriceChanged(int Cents) : IEvent;

public record GetQuote(string Sku);

public record Quote(int Cents);

/// <summary>What a consumer saw of an order's message.</summary>
public record Seen(long Id, string Queue, Guid? MessageId, string? Trace);
